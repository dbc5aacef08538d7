// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"maps"
	"slices"
	"time"

	"margay.dev/wire"
)

// Holes holds the offsets of a log that a repair or an accepted loss has left empty, and each
// shard's longest skips. One repair can skip billions, so the difference of two offsets may be far above
// the number of records.
type Holes struct {
	byShard map[uint32]*wire.Holes
}

// Records counts the offsets of [from, to) that are in a shard's readable range, and in no hole.
func (h Holes) Records(shard Offsets, from, to uint64) uint64 {
	holes, ok := h.byShard[shard.Shard]
	if !ok {
		holes = &wire.Holes{}
	}
	return holes.Outside(max(from, shard.Earliest), min(to, shard.Latest))
}

// Holes returns the holes in shards that [Client.Offsets] has returned. It needs the same grant.
func (c *Client) Holes(ctx context.Context, name string, shards []Offsets) (Holes, error) {
	info, err := c.lookup(ctx, name)
	if err != nil {
		return Holes{}, err
	}
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	lists := make([]wire.Holes, len(shards))
	err = inWaves(len(shards), func(i int) *Error {
		return c.caller.call(ctx, &wire.HoleList{Log: info.Log, Shard: shards[i].Shard}, &lists[i]).InLog(name)
	})
	if err != nil {
		return Holes{}, err
	}
	h := Holes{byShard: map[uint32]*wire.Holes{}}
	for i, s := range shards {
		h.byShard[s.Shard] = &lists[i]
	}
	return h, nil
}

// minHole is the backlog from which a subscription asks for holes. A repair reserves more offsets than this,
// and so does a restore, unless it follows another within a second.
const minHole = 1 << 20

// awaitedHoleAttempts is the number of failed requests for a shard's holes that delay its records.
const awaitedHoleAttempts = 5

// awaitedHoleShare is the fraction of the remaining time that a leg waits for holes. The legs of a
// new subscription connect one after another, under one deadline.
const awaitedHoleShare = 0.2

// learnHoles fetches the holes that [Subscription.Lag] leaves out. A repair needs a stopped broker, so
// no offsets are reserved while a leg is connected.
//
// A failure only overstates the lag, so it must neither fail nor stall the subscription. After a few
// attempts or a short wait, the requests continue in the background until the next call. ctx must
// have a deadline.
func (s *subscribeLeg) learnHoles(ctx context.Context) {
	if s.stopHoles != nil {
		s.stopHoles()
	}
	var far []*shardState // usually empty, which saves a round trip
	for _, sh := range s.shards {
		if sh.mark.Load() >= sh.receive+minHole {
			sh.needsHoles.Store(true)
		}
		// The leg may have passed a hole that the reader, from which the lag counts, has not.
		if sh.needsHoles.Load() {
			far = append(far, sh)
		}
	}
	if len(far) == 0 {
		return
	}
	deadline, _ := ctx.Deadline()
	patience := time.Duration(awaitedHoleShare * float64(time.Until(deadline)))
	waiting, stopWaiting := context.WithTimeout(ctx, patience)
	fetching, stopFetching := context.WithCancel(s.receiving)
	s.stopHoles = stopFetching
	s.wg.Go(func() {
		defer stopWaiting()
		_ = inWaves(len(far), func(i int) *Error { return s.fetchHoles(fetching, far[i], stopWaiting) })
	})
	<-waiting.Done()
}

// fetchHoles retries until ctx ends or an error is final. It calls overdue after awaitedHoleAttempts.
func (s *Subscription) fetchHoles(ctx context.Context, sh *shardState, overdue func()) *Error {
	failures := 0
	note := func(*Error) {
		failures++
		if failures == awaitedHoleAttempts {
			overdue()
		}
	}
	for {
		var holes wire.Holes
		limited, cancel := context.WithTimeout(ctx, s.c.cfg.subscribeTimeout)
		err := s.c.caller.callAndNote(limited, &wire.HoleList{Log: s.log, Shard: sh.id}, &holes, note)
		timedOut := limited.Err() != nil
		cancel()
		switch {
		case ctx.Err() != nil: // the next learnHoles, if any, owns needsHoles
			return err
		case err == nil:
			sh.holes.Store(&holes)
		case timedOut:
			continue
		}
		sh.needsHoles.Store(false)
		return err
	}
}

// LostObject is an object of a tiered stream that its store has lost, and whose records no broker has.
type LostObject struct {
	Shard    uint32
	Name     string // relative to the store's URL
	From, To uint64 // offsets of its records; To is exclusive
	Damaged  bool   // the store has other bytes under its name; otherwise it is missing
}

// LostObjects compares a tiered stream with its store, and returns the lost objects by shard and offset.
// It finds damage only if a reader has met it, or an object's size is wrong. It requires the manage grant,
// changes nothing, and fails if the store is not usable.
//
// If ctx has no deadline, [DefaultRequestTimeout] applies.
func (c *Client) LostObjects(ctx context.Context, stream string) ([]LostObject, error) {
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	info, err := c.lookup(ctx, stream)
	if err != nil {
		return nil, err
	}
	lost := make([][]LostObject, len(info.Shards))
	err = together(len(lost), func(i int) *Error {
		request := wire.FindLoss{Log: info.Log, Shard: uint32(i)}
		for page := (wire.Loss{More: true}); page.More; {
			if err := c.caller.call(ctx, &request, &page); err != nil {
				return err.InLog(stream)
			}
			for _, o := range page.Objects {
				lost[i] = append(lost[i], LostObject{Shard: request.Shard, Name: o.Name, From: o.From, To: o.To, Damaged: o.Damaged})
				request.After = o.Name
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return slices.Concat(lost...), nil
}

// AcceptLoss removes objects that [Client.LostObjects] has returned from a stream. Subscriptions
// then get a [GapAcceptedLoss] gap for their records, and groups count them as lost. It requires the manage
// grant. The brokers check each object again, and refuse one that is not lost with [ErrConflict].
//
// AcceptLoss is idempotent, and retries until ctx ends or for [DefaultRequestTimeout]. If the error's class
// is [Unknown], some objects may have been removed.
func (c *Client) AcceptLoss(ctx context.Context, stream string, objects []LostObject) error {
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	info, err := c.lookup(ctx, stream)
	if err != nil {
		return err
	}
	names := map[uint32][]string{}
	for _, o := range objects {
		names[o.Shard] = append(names[o.Shard], o.Name)
	}
	changed := false
	for _, shard := range slices.Sorted(maps.Keys(names)) {
		for page := range slices.Chunk(names[shard], wire.MaxLostObjects) {
			request := &wire.AcceptLoss{Log: info.Log, Shard: shard, Objects: page}
			err := c.caller.callAndNote(ctx, request, &wire.Done{}, func(*Error) { changed = true }) // an attempt may have succeeded
			err = err.InLog(stream)
			if err != nil && changed {
				return err.WithClass(Unknown)
			}
			if err != nil {
				return err
			}
			changed = true
		}
	}
	return nil
}
