// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"margay.dev/wire/code"
)

// Added shards move keys, and a shard recognizes only the repeats of what it has stored itself. A
// publisher therefore sends a probe, which stores nothing, to each shard that may have the original.

// findMoved looks for a record's dedup id in the shards that its key has left. It returns the flight
// that acknowledges the original, or nil if there is none.
func (p *Publisher) findMoved(ctx context.Context, r *route, rec *Record) (*flight, error) {
	if rec.DedupID == "" || r.info.FirstShards == 0 {
		return nil, nil //nolint:nilnil // there is no original
	}
	key, _ := rec.binding()
	home, now := shardOfKey(r.info, key), time.Now()
	var left []*lane
	for n := originalShards(r.info); n < len(r.lanes); n++ {
		l := r.lanes[shardAmong(r.info.Partitioner, key, n)]
		if until := l.probeUntil.Load(); l.shard != home && (until == nil || now.Before(*until)) && !slices.Contains(left, l) {
			left = append(left, l)
		}
	}
	return p.probe(ctx, r, left, Record{Key: rec.Key, DedupID: rec.DedupID})
}

// anyStored reports whether a shard has stored its part of an external producer's write.
func (p *Publisher) anyStored(ctx context.Context, r *route, recs []Record) (bool, error) {
	var lanes []*lane
	for i := range recs {
		if l := r.laneOf(&recs[i]); !slices.Contains(lanes, l) {
			lanes = append(lanes, l)
		}
	}
	first := &recs[0]
	if err := first.check(&r.limits); err != nil {
		return false, err
	}
	found, err := p.probe(ctx, r, lanes, Record{Key: first.Key, options: recordOptions{attempt: first.options.attempt}})
	return found != nil, err
}

// probe asks the lanes' shards whether rec is a duplicate, and returns the flight of one that has it.
// The record needs its key only for the broker's check of permissions.
func (p *Publisher) probe(ctx context.Context, r *route, lanes []*lane, rec Record) (found *flight, err error) {
	rec.options.probe = true
	flights := make([]*flight, len(lanes))
	for i, l := range lanes {
		flights[i], err = l.addBatch([]Record{rec}, []int{0}, 0, nil)
		if errors.Is(err, errLaneEnded) {
			p.drop(r)
			return nil, errOutgrown
		}
		if err != nil {
			return nil, err
		}
		flights[i].heard.Store(true) // the caller reports its failure, so Flush must not
	}
	for _, f := range flights {
		ack, failure := f.wait(ctx, 0)
		if ack.Duplicate {
			return f, nil
		}
		err = errors.Join(err, failure)
	}
	if err == nil {
		return nil, nil //nolint:nilnil // no shard has it
	}
	e := *code.From(err)
	e.Message = "look for an earlier attempt in the shards from before the stream grew: " + e.Message
	if e.Class == Unknown {
		e.Class = Refused // a probe stores nothing
	}
	return nil, &e
}

// probeMissed reports whether err is the response to a probe that found nothing, and notes how long the
// shard must still be asked.
func (l *lane) probeMissed(f *flight, err *Error) bool {
	if f.probe == 0 || err.Code != code.NotFound || !err.Details.Set.Has(code.DetailIndex) {
		return false
	}
	until := time.Now().Add(err.RetryAfter)
	l.probeUntil.Store(&until)
	return true
}
