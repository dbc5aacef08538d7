// SPDX-License-Identifier: Apache-2.0

package kafkaimport

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"margay.dev/kafka/importapi"
	"margay.dev/transfer/kafkaimport/records"
	"margay.dev/transfer/kafkaimport/remote"
	"margay.dev/transfer/kafkaimport/rules"
	"margay.dev/wire/wait"
)

const (
	// maxRun is about the most bytes of records that one partition decodes and writes at a time.
	maxRun = 2 << 20
	// maxDecoded bounds those of all partitions together.
	maxDecoded = 16 << 20
	// quietFailures is how long a partition may fail before that is reported. A failover is shorter.
	quietFailures = 10 * time.Second
)

// partition copies one partition. It makes attempts, and each of them:
//
//  1. reads the copy's end, and checks that the source continues from there;
//  2. fetches, and writes each run of records with the end that it expects.
//
// Any error ends the attempt. Only the last leader epoch and whether the partition has started outlast it, so
// a new attempt and a new process behave alike.
type partition struct {
	run   *Run
	topic *topic
	index int

	// copied is the copy's end once an attempt has checked it, and -1 before.
	copied atomic.Int64
	// sourceStart and sourceEnd are the source's latest known offsets, for the progress.
	sourceStart, sourceEnd atomic.Int64
	// started is set once the copy has reached the source's start, so that a later start means a loss.
	started atomic.Bool
	// cancel ends the current attempt.
	cancel atomic.Pointer[context.CancelFunc]

	// The rest belongs to the partition's goroutine.
	route        remote.Route  // the copy's
	epoch        int32         // the leader epoch of the last copied batch; -1 if unknown
	afterEpoch   int64         // the offset after that batch
	pause        time.Duration // pause after the latest failure; progress sets it to zero
	failingSince time.Time
	lastLoss     string // so that the next attempt does not report it again
}

// follow copies until ctx ends or the topic stops.
func (p *partition) follow(ctx context.Context) {
	for {
		err := p.attempt(ctx)
		if ctx.Err() != nil {
			return
		}
		if stop, ok := errors.AsType[*StopError](err); ok {
			p.run.stop(p.topic, stop)
			return
		}
		if p.pause == 0 {
			p.failingSince = time.Now()
		}
		p.pause = wait.Double(p.pause, firstPause, maxPause)
		// The next listing deals with a topic that has been cut over or deleted.
		if !remote.HasCode(err, importapi.CodeNotImporting) {
			p.run.failed(p.topic, p.failingSince, err)
		}
		wait.Sleep(ctx, p.pause)
	}
}

func (p *partition) attempt(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx) // releases what has been fetched
	defer cancel()
	p.cancel.Store(&cancel)
	s, from, err := p.attach(ctx)
	if err != nil {
		return err
	}
	source := p.run.im.source
	fetching := source.StartFetch(ctx, s.source, remote.FetchRequest{Offset: from, Wait: from >= s.sourceBounds.Stable})
	for {
		fetched, err := source.AwaitFetch(ctx, fetching)
		if err != nil {
			return err
		}
		p.sourceEnd.Store(max(p.sourceEnd.Load(), fetched.Stable))
		// The next fetch overlaps with this one's writes.
		fetching = source.StartFetch(ctx, s.source, remote.FetchRequest{Offset: fetched.Next, Wait: fetched.Next >= fetched.Stable || !fetched.More()})
		for fetched.More() {
			if err := p.copyRun(ctx, fetched.Decoder); err != nil {
				return err
			}
		}
		fetched.Release()
		p.run.bytes.Add(int64(fetched.Bytes))
	}
}

// interrupt makes the partition read the copy's end again. It must have made an attempt.
func (p *partition) interrupt() { (*p.cancel.Load())() }

// attach returns the offset at which the source continues the copy.
func (p *partition) attach(ctx context.Context) (s partitionPair, from int64, err error) {
	if err := p.run.attaching.Acquire(ctx, 1); err != nil {
		return s, 0, err
	}
	defer p.run.attaching.Release(1)
	im, pair := p.run.im, p.topic.pair
	if p.started.Load() || p.index >= pair.copy.Partitions() { // an added partition is owed all its records
		pair.harmlessGaps.Starting = false
	}
	if s, err = im.locate(ctx, pair, p.index); err != nil {
		return s, 0, err
	}
	p.observe(s)
	p.route = s.copy
	// A repair adds to the copy's end. Only a write shows that, and all that follows trusts the end.
	if err := im.checkEnd(ctx, pair, s); err != nil {
		return s, 0, err
	}
	epochEnd, err := im.source.EpochEnd(ctx, s.source, p.epoch)
	if err != nil {
		return s, 0, err
	}
	if rules.EpochEndedEarly(p.afterEpoch, epochEnd) {
		return s, 0, diverged("the source has truncated %s at offset %d, and the copy has records up to %d", s.source, epochEnd, p.afterEpoch)
	}
	from, err = im.inspect(ctx, pair, s)
	if err := p.accept(err); err != nil {
		return s, 0, err
	}
	p.copied.Store(s.copyBounds.End)
	if err := p.write(ctx, nil, from, false); err != nil {
		return s, 0, err
	}
	p.started.Store(true)
	if from >= s.sourceBounds.Stable { // otherwise only copied records count as progress
		p.pause = 0
	}
	return s, from, nil
}

func (p *partition) observe(s partitionPair) {
	p.sourceStart.Store(s.sourceBounds.Start)
	p.sourceEnd.Store(s.sourceBounds.Stable)
}

// accept returns nil for a loss that the operator has accepted, and any other error as it is.
func (p *partition) accept(err error) error {
	stop, ok := errors.AsType[*StopError](err)
	if !ok || !stop.Loss || !p.run.im.acceptsLoss(p.topic.name) {
		return err
	}
	if stop.Cause != p.lastLoss {
		p.run.im.warn(p.topic.name, "accepted loss: %s", stop.Cause)
	}
	p.lastLoss = stop.Cause
	return nil
}

func (p *partition) copyRun(ctx context.Context, d *records.Decoder) error {
	run, release, damage := p.run.decode(ctx, d)
	defer release()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err := p.write(ctx, run.Records, run.Next, run.Compressed); err != nil {
		return err
	}
	if run.Epoch >= 0 {
		p.epoch, p.afterEpoch = run.Epoch, run.Next
	}
	if damage != nil { // another replica may have the batch intact, once it leads
		return fmt.Errorf("source: read %s: %w", p.route, damage)
	}
	p.pause = 0
	return nil
}

// write fills the offsets from the copy's end to next.
func (p *partition) write(ctx context.Context, all []records.Record, next int64, compress bool) error {
	if n := records.Fit(all, 2*maxRun); n < len(all) {
		return p.writeHalves(ctx, all, n, next, compress)
	}
	end := p.copied.Load()
	if next == end {
		return nil
	}
	tag := importapi.Tag{Expected: end, Next: next, Source: p.topic.importedFrom}
	err := p.run.im.target.Write(ctx, p.route, tag, records.Encode(all, compress))
	switch {
	case err == nil:
		p.copied.Store(next)
		p.run.records.Add(int64(len(all)))
		return nil
	case len(all) > 1 && refusesKey(err): // a probe finds the cause only if the refused record is the next one
		return p.writeHalves(ctx, all, len(all)/2, next, compress)
	case len(all) == 0 || !refusesRecord(err):
		return repaired(p.route, err)
	case len(all) > 1: // nothing is stored, so the records before the refused one can still be
		return p.writeHalves(ctx, all, len(all)/2, next, compress)
	}
	if err := p.accept(refusedRecord(p.topic.pair, p.route, all[0], err)); err != nil {
		return err
	}
	return p.write(ctx, nil, next, false)
}

func (p *partition) writeHalves(ctx context.Context, all []records.Record, n int, next int64, compress bool) error {
	if err := p.write(ctx, all[:n], all[n].Offset, compress); err != nil {
		return err
	}
	return p.write(ctx, all[n:], next, compress)
}

// checkEnd fails unless a copy still has the end in s, and has reached that end by imports alone.
func (im *Importer) checkEnd(ctx context.Context, p pair, s partitionPair) error {
	tag := importapi.Tag{Expected: s.copyBounds.End, Next: s.copyBounds.End, Source: p.importedFrom}
	return repaired(s.copy, im.target.Write(ctx, s.copy, tag, nil))
}

// repaired turns the error for a repaired partition into a stop, and returns any other as it is.
func repaired(r remote.Route, err error) error {
	if remote.HasCode(err, importapi.CodeRepaired) {
		return diverged("a repair in Margay has reserved offsets of %s, which the source uses for records", r)
	}
	return err
}
