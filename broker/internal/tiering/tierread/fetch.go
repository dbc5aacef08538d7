// SPDX-License-Identifier: Apache-2.0

package tierread

import (
	"context"
	"errors"
	"fmt"
	"time"

	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/storage/segment"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
	"margay.dev/wire/wait"
)

const (
	maxFetches = 8    // in flight
	maxQueued  = 8192 // for each tenant
	// fetchTimeout frees the permit of a request that hangs. It exceeds Patience, so that a slow store
	// still fills the cache for a client's next attempt.
	fetchTimeout = 30 * time.Second
	warnEvery    = 10 * time.Second // least time between two log messages
)

var (
	errNoStore = errors.New("this broker has no store: set tier.url")
	errBusy    = errors.New("too many reads wait for the store")
	errClosed  = errors.New("the broker is stopping")
)

// request adds a piece to the cache, and has it fetched. The caller holds mu.
func (c *Cache) request(p *piece) error {
	switch {
	case c.cfg.Store == nil:
		return errNoStore
	case c.closing.Err() != nil:
		return errClosed
	case c.queue.lengthOf(p.tenant) >= maxQueued:
		return errBusy
	}
	c.add(p)
	c.queue.push(p)
	c.dispatch()
	return nil
}

// dispatch starts the fetches for which there are permits and memory. The caller holds mu.
func (c *Cache) dispatch() {
	for p := c.queue.first(); p != nil; p = c.queue.first() {
		// After an outage, the store would otherwise first serve the readers that have left.
		unwanted := c.cfg.Clock().Sub(p.touched) > Patience
		if unwanted || c.closing.Err() != nil {
			c.queue.pop()
			c.remove(p)
			p.finish()
			continue
		}
		if c.fetching >= maxFetches {
			return
		}
		if !c.reserve(p) {
			c.dispatchLater()
			return
		}
		c.queue.pop()
		c.start(p)
	}
}

// dispatchLater calls dispatch again, because nothing else may happen when a piece's grace ends.
func (c *Cache) dispatchLater() {
	if c.recheck != nil {
		return
	}
	c.recheck = time.AfterFunc(grace/4, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.recheck = nil
		c.dispatch()
	})
}

// start fetches a piece whose memory is reserved. The caller holds mu.
func (c *Cache) start(p *piece) {
	p.state = fetching
	c.fetching++
	entries := p.entries
	if c.cfg.Inline { // a simulation has one goroutine, so nothing waits for the lock
		c.complete(p, c.fetch(c.closing, p, entries))
		return
	}
	c.running.Go(func() {
		ctx, cancel := wait.WithStallTimeout(c.closing, fetchTimeout)
		defer cancel()
		result := c.fetch(ctx, p, entries)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.complete(p, result)
		c.dispatch()
	})
}

// fetch downloads and verifies a piece. entries are those of a range.
func (c *Cache) fetch(ctx context.Context, p *piece, entries []segment.Entry) content {
	o := p.object
	data, err := tier.GetExact(ctx, c.cfg.Store, o.name.String(), p.position, p.size)
	if err != nil {
		return content{entries: entries, err: c.confirmMissing(ctx, err)}
	}
	job := c.cfg.History.Blocking(p.tenant, historypool.Reading, ctx.Done())
	defer job.End()
	switch p.kind {
	case indexPiece:
		job.Wait()
		return parseIndex(o, data)
	case rangePiece:
		return verifyRange(job, entries, data)
	default: // the time index's reader verifies it
		return content{data: data}
	}
}

// confirmMissing returns err, unless that reports a missing object and the whole store is not usable. An
// unmounted volume or an old copy lacks objects. The advice to give them up would then lose intact records.
func (c *Cache) confirmMissing(ctx context.Context, err error) error {
	if !errors.Is(err, tier.ErrNotFound) {
		return err
	}
	if unusable := checkClaim(ctx, c.cfg.Store); unusable != nil {
		return fmt.Errorf("the store is not usable, so check its mount and tier.url: %s", unusable.Error())
	}
	return err
}

// checkClaim returns an error unless some cluster has claimed the store under its URL. Reading needs no
// claim of this cluster.
func checkClaim(ctx context.Context, store tier.Store) error {
	owner, err := tier.ReadOwner(ctx, store)
	if err != nil {
		return err
	}
	return tier.CheckOwner(ctx, store, owner)
}

// complete stores the result of a fetch, and wakes its waiters. The caller holds mu.
func (c *Cache) complete(p *piece, result content) {
	now := c.cfg.Clock()
	c.fetching--
	c.stats.Fetches++
	p.content = result
	p.state = unread
	p.element = c.unread.PushBack(p)
	p.touched, p.finished = now, now
	p.finish()
	c.noteDamage(p)
	if result.err == nil {
		c.absent.remove(p.object.name)
		c.stats.FetchedBytes += uint64(p.size)
		return
	}
	c.stats.Failures++
	c.spend(p)
	if now.Sub(c.warnedAt) >= warnEvery && c.closing.Err() == nil {
		// Kafka's protocol has no field for the cause, and a group's consumers only wait.
		c.warnedAt = now
		c.cfg.Logger.Warn("reading from the store failed; readers retry", "object", p.object.name.String(), "error", result.err)
	}
}

func parseIndex(o *object, data []byte) content {
	x, err := tier.ParseIndex(o.name, o.layout, data)
	if err != nil {
		return content{err: err}
	}
	s := x.Summary
	entries := make([]segment.Entry, 0, len(x.Entries)+1) // append alone would exceed the piece's memory
	entries = append(entries, x.Entries...)
	return content{entries: append(entries, segment.Entry{Offset: s.NextOffset, AppendTime: s.LastTime, Sequence: s.Next, Position: s.Size})}
}

// verifyRange checks every batch of a range, and that each index entry is the position of its batch.
// After damage the range ends at the next entry, so that the batches from there on can still be fetched.
func verifyRange(job *historypool.Job, entries []segment.Entry, data []byte) content {
	base := entries[0].Position
	for i, from := range entries[:len(entries)-1] {
		job.Wait()
		to := entries[i+1]
		intact, err := verifyBatches(data[from.Position-base:to.Position-base], from.Sequence, to.Sequence)
		if err != nil {
			at := from.Position + int64(intact)
			return content{entries: entries[:i+2], data: data[:at-base], err: fmt.Errorf("%w at byte %d: %w", tier.ErrDamaged, at, err)}
		}
	}
	return content{entries: entries, data: data}
}

// verifyBatches checks that data is the batches with sequences in [from, until). It returns the size of
// those that are intact.
func verifyBatches(data []byte, from, until uint64) (intact int, _ error) {
	for sequence := from; sequence < until; sequence++ {
		b, err := batch.CheckStored(data[intact:])
		if err != nil {
			return intact, err
		}
		if b.Sequence() != sequence {
			return intact, fmt.Errorf("found the batch with sequence %d instead of %d", b.Sequence(), sequence)
		}
		intact += len(b)
	}
	if intact != len(data) {
		return intact, errors.New("the index does not match the batches")
	}
	return intact, nil
}
