// SPDX-License-Identifier: Apache-2.0

package copyfeed

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"margay.dev/broker/internal/reading/logread"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/storage/tier"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

var errDiverged = errors.New("the primary's history does not continue the copy")

// cursor is one shard's position in a feed. It sends up to a target, reports that, and takes the next
// target. A target stays fixed across rounds, so that a copy of a busy shard reaches one too.
type cursor struct {
	from   wire.CopyFrom
	source Source
	next   uint64 // sequence of the next batch to send

	target  *shard.View // nil until the client's position has been verified
	stamp   uint64      // stamp of the round that took the target
	reached bool        // the client has been told that it has the target
	current bool        // the target was reached in the round that took it, so later rounds may stay silent
}

func (c *cursor) send(r *round, e wire.CopyEvent) {
	e.Log, e.Shard, e.ID = c.from.Log, c.from.Shard, c.from.ID
	r.send(e)
}

// step makes at most one read. It sends an event, unless the shard is current and unchanged.
func (c *cursor) step(r *round) error {
	if c.source == nil {
		return errors.New("the broker does not lead the shard")
	}
	v, err := c.source.View()
	if err != nil {
		return err
	}
	switch {
	case c.target == nil:
		if err := c.verify(v, r.buf); err != nil {
			return err
		}
		c.aim(r, v)
	case c.current && v.Mark == c.target.Mark && v.Start == c.target.Start && v.Manifest == c.target.Manifest:
		c.target = v // an old view may keep a key index alive
		return nil
	case c.reached:
		c.aim(r, v)
	}
	if c.next < c.target.Mark {
		if err := c.sendNext(r); err != nil {
			return err
		}
	}
	if c.next >= c.target.Mark {
		c.reached = true
		c.current = c.stamp == r.stamp
		c.send(r, wire.CopyEvent{
			Kind: wire.FeedReached, Stamp: c.stamp, Start: c.target.Start.Sequence, Value: c.target.LocalStart().Sequence,
		})
	}
	return nil
}

// verify checks that the client's copy is a prefix of the shard's history.
func (c *cursor) verify(v *shard.View, buf []byte) error {
	end := c.from.Sequence
	switch {
	case end == 0:
		return nil
	case end > v.Length:
		return fmt.Errorf("%w: it has %d batches, and the copy has %d", errDiverged, v.Length, end)
	case end > v.Mark:
		return errors.New("the leader has yet to commit the copy's last batch")
	}
	last, err := c.source.Read(buf[:batch.HeaderSize], end-1, end, false)
	_, inGap := errors.AsType[*storage.GapError](err)
	switch {
	case inGap && c.from.Digest == 0: // the copy ends in that gap too
	case inGap:
		return fmt.Errorf("%w: a repair has deleted batch %d", errDiverged, end-1)
	case errors.Is(err, storage.ErrDropped):
		// The client will delete its copy, so the history must prove that retention has passed it.
		if !c.source.Lineage(v).Holds(c.from.Generation, shard.LogStart{Sequence: end, Offset: c.from.Offset}) {
			return fmt.Errorf("%w: it has no record of batch %d in generation %d", errDiverged, end-1, c.from.Generation)
		}
	case err != nil:
		return err
	case wire.BatchDigest(last) != c.from.Digest:
		return fmt.Errorf("%w: batch %d differs", errDiverged, end-1)
	}
	return nil
}

// aim takes a view as the target, and sends the difference between its rows and the last target's.
func (c *cursor) aim(r *round, v *shard.View) {
	var old *shard.Manifest
	if c.target != nil {
		old = c.target.Manifest
	}
	if old != v.Manifest {
		c.sendRows(r, wire.FeedObjectGone, old, v.Manifest)
		c.sendRows(r, wire.FeedObject, v.Manifest, old)
	}
	c.target, c.stamp = v, r.stamp
	c.reached, c.current = false, false
}

func (c *cursor) sendRows(r *round, kind wire.FeedKind, of, except *shard.Manifest) {
	if of == nil {
		return
	}
	for _, row := range of.Rows {
		if other, _ := except.Row(row.FromSequence); other != row {
			name := tier.NameOf(c.from.Log, c.from.Shard, row).String()
			c.send(r, wire.CopyEvent{Kind: kind, Value: uint64(row.Size()), Data: []byte(name)})
		}
	}
}

func (c *cursor) sendNext(r *round) error {
	run, err := c.source.Read(r.buf, c.next, c.target.Mark, c.stamp != r.stamp)
	if gap, ok := errors.AsType[*storage.GapError](err); ok {
		_, gaps := c.source.Files()
		return c.skipTo(r, gap.ToSequence, gaps)
	}
	if errors.Is(err, storage.ErrDropped) {
		return c.restart(r)
	}
	if err != nil {
		return err
	}
	for range logread.Batches(run) {
		c.next++
	}
	c.send(r, wire.CopyEvent{Kind: wire.FeedBatches, Data: run})
	return nil
}

// restart continues at the oldest file.
func (c *cursor) restart(r *round) error {
	first, gaps := c.source.Files()
	// The view must be loaded second. It then has the records that compaction relocated from the
	// deleted files, and their rows.
	v, err := c.source.View()
	if err != nil {
		return err
	}
	c.send(r, wire.CopyEvent{Kind: wire.FeedRestart})
	c.aim(r, v)
	return c.skipTo(r, first, gaps)
}

// skipTo moves to a sequence, and sends the gap that ends there, if there is one.
func (c *cursor) skipTo(r *round, sequence uint64, gaps []storage.Gap) error {
	c.next = sequence
	i := slices.IndexFunc(gaps, func(g storage.Gap) bool { return g.ToSequence == sequence })
	if i < 0 {
		return nil
	}
	text, err := json.Marshal(gaps[i])
	if err == nil {
		c.send(r, wire.CopyEvent{Kind: wire.FeedGap, Data: text})
	}
	return err
}
