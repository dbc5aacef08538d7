// SPDX-License-Identifier: Apache-2.0

package kafkaimport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"margay.dev/transfer/kafkaimport/records"
	"margay.dev/transfer/kafkaimport/rules"
)

const (
	verifiedAtOnce = 4
	// maxKeys bounds the keys of one compacted partition that are in memory, at about 80 bytes each.
	maxKeys = 1 << 20
)

// Verified is the result of comparing a copy with its source.
type Verified struct {
	Topic       string `json:"topic"`
	Records     int64  `json:"records"` // found equal on both sides
	Differences int64  `json:"differences"`
	// Lag counts the offsets that had not been copied, and so were not compared.
	Lag int64 `json:"lag"`
	// LagUnknown is as in [TopicStatus].
	LagUnknown bool `json:"lag_unknown,omitempty"`
	// Finished is set if the topic has been cut over. Only the source's ends are then compared, and Lag counts the
	// offsets that Margay lacks.
	Finished bool `json:"finished,omitempty"`
	// Problem describes one difference, or why the topic cannot follow its source.
	Problem string `json:"problem,omitempty"`
}

// Verify reads both sides of the selected copies, and compares offsets, timestamps, keys, values and
// headers. It adds each record that it has read to progress.
func (im *Importer) Verify(ctx context.Context, s Selection, progress *atomic.Int64) ([]Verified, error) {
	pairs, err := im.copies(ctx, s)
	if err != nil {
		return nil, err
	}
	results := make([]Verified, len(pairs))
	type job struct{ topic, partition int }
	var jobs []job
	for i, p := range pairs {
		results[i].Topic = p.name
		results[i].LagUnknown = !p.comparable()
		if p.hasCutOver() {
			results[i].Finished = true
			continue
		}
		if err := p.check(); err != nil {
			results[i].Problem = err.Error()
			continue
		}
		for partition := range min(p.source.Partitions(), p.copy.Partitions()) {
			jobs = append(jobs, job{i, partition})
		}
	}
	var mu sync.Mutex
	err = each(len(jobs), verifiedAtOnce, func(i int) error {
		v := &verifier{im: im, pair: pairs[jobs[i].topic], index: jobs[i].partition, progress: progress, end: -1}
		err := v.verify(ctx)
		mu.Lock()
		defer mu.Unlock()
		total := &results[jobs[i].topic]
		total.Records += v.found.Records
		total.Differences += v.found.Differences
		total.Lag += v.found.Lag
		total.Problem = cmp.Or(total.Problem, v.found.Problem)
		return err
	})
	if err != nil {
		return results, err
	}
	return results, each(len(pairs), topicsAtOnce, func(i int) error { return im.verifyRest(ctx, pairs[i], &results[i]) })
}

// verifyRest checks that the records which were not compared can still be copied, or have been deleted in the
// source too.
func (im *Importer) verifyRest(ctx context.Context, p pair, v *Verified) error {
	if v.Problem != "" {
		return nil
	}
	if v.Finished {
		var err error
		v.Lag, err = im.findLate(ctx, p)
		v.Problem, err = problemIn(err)
		return err
	}
	_, err := im.diagnose(ctx, p)
	if stop, ok := errors.AsType[*StopError](err); ok {
		v.Problem = "stopped: " + stop.Error()
		return nil
	}
	if err != nil {
		return err
	}
	unadded, err := im.unaddedLag(ctx, p)
	v.Lag += unadded
	if err == nil {
		v.Problem, err = problemIn(im.findTrimmed(ctx, p))
	}
	return err
}

// verifier compares one partition.
type verifier struct {
	im       *Importer
	pair     pair
	index    int
	progress *atomic.Int64

	end       int64       // the copy's end at the first look; -1 before that
	next      int64       // where this pass resumes after a failure
	keys      *rules.Keys // nil unless the topic is compacted
	laterPass bool
	scope     rules.Scope
	found     Verified
}

func (v *verifier) verify(ctx context.Context) error {
	if v.pair.compacted {
		v.keys = rules.NewKeys(maxKeys)
	}
	for {
		// A pass may take hours. Patience counts from its last progress.
		before := v.next
		err := v.im.retry(ctx, func() error { return v.pass(ctx) })
		if err != nil && !Refused(err) && v.next > before && ctx.Err() == nil {
			continue
		}
		if v.pair.harmlessGaps.KeepsKeys { // the start excuses no absent key
			v.scope.SourceStart = 0
		}
		if err != nil || v.keys == nil || !v.keys.EndPass(v.scope, v.end, v.differs) {
			return err
		}
		v.next, v.laterPass = 0, true
	}
}

func (v *verifier) pass(ctx context.Context) error {
	s, err := v.im.locate(ctx, v.pair, v.index)
	if err != nil {
		return err
	}
	if v.end < 0 {
		v.end, v.found.Lag = s.copyBounds.End, s.lag()
	}
	source, copied := v.im.readers(s, v.next, v.end)
	source.until = min(v.end, s.sourceBounds.Stable) // what a truncated source lacks is a difference
	if v.keys != nil {
		source.until, copied.until = toLatest, toLatest
	}
	v.scope = scopeOf(source, copied, v.pair)
	return merge(ctx, source, copied, func(offset int64, a, b *records.Record) bool {
		v.scope = scopeOf(source, copied, v.pair)
		v.next = offset + 1
		v.progress.Add(1)
		if v.keys != nil {
			v.keys.Add(a, b)
		}
		switch d := v.scope.Compare(a, b); {
		case v.laterPass:
		case b == nil && offset >= v.end: // it had not been copied yet
		case d != rules.Same:
			v.differs(offset, d)
		case a != nil && b != nil:
			v.found.Records++
		}
		return true
	})
}

func (v *verifier) differs(offset int64, d rules.Difference) {
	v.found.Differences++
	if v.found.Problem == "" {
		v.found.Problem = fmt.Sprintf("offset %d of %s %s", offset, v.pair.partition(v.index), d)
	}
}
