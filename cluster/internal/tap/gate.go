// SPDX-License-Identifier: Apache-2.0

package tap

import (
	"context"
	"encoding/binary"
	"sync"

	"margay.dev/wire"
	"margay.dev/wire/session"
)

// maxHeld bounds the bytes that a gate holds. Beyond it the whole lane waits.
const maxHeld = 16 << 20

// gate writes a lane's frames to the application, and can hold back those of one shard. Only the goroutine
// that reads the broker's lane calls its methods.
type gate struct {
	lane *session.Lane
	// opener releases the held frames. While it runs, it owns the order of their writes.
	opener sync.WaitGroup

	mu      sync.Mutex
	holding bool
	shard   uint32
	held    []frame
	bytes   int // the size of the held frames
}

// shardOf returns the shard of a frame that concerns no other, and is not a response.
func shardOf(f frame) (uint32, bool) {
	ofOneShard := isDelivery(f.Type) || f.Type == wire.TypeGap || f.Type == wire.TypeProgress || f.Type == wire.TypeShardTime
	if !ofOneShard || len(f.body) < 4 {
		return 0, false
	}
	return binary.LittleEndian.Uint32(f.body), true
}

// hold holds back a shard's frames until the channel is closed. It first waits for an earlier hold to end.
func (g *gate) hold(ctx context.Context, shard uint32, until <-chan struct{}) {
	g.drain()
	g.mu.Lock()
	g.holding = true
	g.shard = shard
	g.mu.Unlock()
	g.opener.Go(func() {
		select {
		case <-until:
		case <-g.lane.Done():
		case <-ctx.Done():
		}
		for f, ok := g.next(); ok; f, ok = g.next() {
			_ = f.writeTo(g.lane) // the next direct write fails too
		}
	})
}

// next removes the oldest held frame. If there is none, it ends the hold.
func (g *gate) next() (frame, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.held) == 0 {
		g.holding = false
		return frame{}, false
	}
	f := g.held[0]
	g.held = g.held[1:]
	g.bytes -= len(f.body)
	return f, true
}

// drain waits until nothing is held.
func (g *gate) drain() { g.opener.Wait() }

// pass writes or holds a frame. A frame that may depend on held ones waits for them, and so stops the lane.
func (g *gate) pass(f frame) error {
	shard, ofOneShard := shardOf(f)
	g.mu.Lock()
	if g.holding && ofOneShard && shard == g.shard && g.bytes < maxHeld {
		g.held = append(g.held, f)
		g.bytes += len(f.body)
		g.mu.Unlock()
		return nil
	}
	otherShard := ofOneShard && shard != g.shard
	g.mu.Unlock()
	independent := f.Type == wire.TypeSettled || f.Type == wire.TypeExtended || f.Type == wire.TypeCommitted || f.Type == wire.TypePong
	if !otherShard && !independent {
		g.drain()
	}
	return f.writeTo(g.lane)
}
