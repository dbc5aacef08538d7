// SPDX-License-Identifier: Apache-2.0

package stream

import (
	"context"
	"maps"
	"slices"
	"sync"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Holders knows which subscription of this broker holds each cursor. The zero value is ready.
type Holders struct {
	mu    sync.Mutex
	names map[cursorName]*holding
}

type cursorName struct {
	log  batch.LogID
	name string
}

// holding is a cursor name that is held in some shard or is being opened.
type holding struct {
	// turn serializes opening the name. Two subscriptions that opened several shards concurrently
	// could each take some from the other, and both would end.
	turn chan struct{}
	here int // subscriptions that hold the name, are opening it or are waiting to
	held map[uint32]*Hold
}

// Hold is one subscription's registration in [Holders].
type Hold struct {
	of   *Holders
	key  cursorName
	mine *holding
	end  func(*code.Error)
	// holder orders the subscription among others of its name. holding.turn guards it.
	holder wire.Holder
}

// open waits for its turn to open a name. end is called when a newer holder takes over or the name
// is deleted; it must not block. The caller must call pass, and later release.
func (h *Holders) open(ctx context.Context, log batch.LogID, name string, end func(*code.Error)) (*Hold, error) {
	x := &Hold{of: h, key: cursorName{log, name}, end: end}
	h.mu.Lock()
	x.mine = h.names[x.key]
	if x.mine == nil {
		if h.names == nil {
			h.names = map[cursorName]*holding{}
		}
		x.mine = &holding{turn: make(chan struct{}, 1), held: map[uint32]*Hold{}}
		h.names[x.key] = x.mine
	}
	x.mine.here++
	h.mu.Unlock()
	select {
	case x.mine.turn <- struct{}{}:
		return x, nil
	case <-ctx.Done():
		x.release()
		return nil, context.Cause(ctx)
	}
}

// check returns an error if a subscription that opened the name later than x holds one of the parts.
// Without it, two subscriptions could each take a shard from the other on different brokers.
func (x *Hold) check(parts []Part) error {
	x.of.mu.Lock()
	defer x.of.mu.Unlock()
	for _, p := range parts {
		if by := x.mine.held[p.Start.Shard]; by != nil && by.holder.Replaces(x.holder) {
			return x.takenOver()
		}
	}
	return nil
}

func (x *Hold) takenOver() *code.Error {
	return code.New(code.TakenOver, "another subscriber took over the durable subscription %q", x.key.name)
}

// take makes x the holder in a shard and ends the previous holder. The cursor is already open, so
// the previous holder's further commits are refused.
func (x *Hold) take(shard uint32) {
	x.of.mu.Lock()
	was := x.mine.held[shard]
	x.mine.held[shard] = x
	x.of.mu.Unlock()
	if was != nil && was != x {
		was.end(x.takenOver())
	}
}

// pass lets the next waiter open the name.
func (x *Hold) pass() { <-x.mine.turn }

// release drops the shards that x still holds.
func (x *Hold) release() {
	x.of.mu.Lock()
	defer x.of.mu.Unlock()
	maps.DeleteFunc(x.mine.held, func(_ uint32, by *Hold) bool { return by == x })
	if x.mine.here--; x.mine.here == 0 {
		delete(x.of.names, x.key)
	}
}

// Held reports whether a subscription of this broker holds the cursor.
func (h *Holders) Held(log batch.LogID, name string, shard uint32) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	x := h.names[cursorName{log, name}]
	return x != nil && x.held[shard] != nil
}

// End ends every holder of a name.
func (h *Holders) End(log batch.LogID, name string, why *code.Error) {
	h.mu.Lock()
	var all []*Hold
	if x := h.names[cursorName{log, name}]; x != nil {
		all = slices.Collect(maps.Values(x.held))
	}
	h.mu.Unlock()
	for _, by := range all {
		by.end(why)
	}
}
