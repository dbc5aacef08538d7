// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"crypto/rand"
	"errors"
	"sync/atomic"
	"time"

	"margay.dev/client"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// takeoverMemory is how long commits report that a tail was taken over. The caller may have many
// events to process before it reads the last one, and would otherwise reconnect and take the name back.
const takeoverMemory = time.Minute

// holderLinger is how long a tail still takes commits after its caller has disconnected. Interrupting a
// read closes the connection in many HTTP libraries, before the caller can make its last commit.
const holderLinger = 5 * time.Second

// holder is an exclusive tail, which holds a durable subscription's name as a Go subscription does. Its
// commits go through its own subscription, so brokers refuse them once another reader has the name.
// Its key in Gateway.holders has 128 random bits.
type holder struct {
	credential  string // the session's key
	log, cursor string
	sub         *client.Subscription // nil if the tail was taken over and has ended
}

func tailExclusively(ctx context.Context, c *call, in *readInput, start client.SubscribeOption) error {
	if in.Durable == "" || !c.live() {
		return badRequest("exclusive applies to a durable tail: give durable, and send Accept: %s", eventsType)
	}
	if in.LastEventID != "" {
		start = client.ResumeAt(in.LastEventID)
	}
	opts := append(in.readerOptions(start), client.Durable(in.Durable), client.ManualCommit())
	// A tail whose caller has stalled may end without having read the subscription's error.
	var takenOver, wasEvicted atomic.Bool
	opts = append(opts, client.OnStatus(func(st client.Status) {
		if errors.Is(st.Err, code.TakenOver) {
			takenOver.Store(true)
		}
	}))
	sub, err := c.session.client.Subscribe(ctx, c.log, opts...)
	if err != nil {
		return err
	}
	// The cleanup outlives the request, so it must not refer to c.
	g, text := c.g, rand.Text()
	ended := holder{credential: c.session.key, log: c.log, cursor: in.Durable}
	g.holders.Store(text, &holder{ended.credential, ended.log, ended.cursor, sub})
	c.onFinish(func() {
		defer sub.Close()
		if takenOver.Load() {
			g.holders.Store(text, &ended)
			time.AfterFunc(takeoverMemory, func() { g.holders.Delete(text) })
			return
		}
		if !wasEvicted.Load() { // the subscription holds the memory that an eviction must free
			wait.Sleep(g.stopping, g.cfg.holderLinger)
		}
		g.holders.Delete(text)
	})
	f := recordFeed(sub)
	f.ready.Holder = text
	f.onEvict = func() { wasEvicted.Store(true) }
	f.tail(c)
	return nil
}

// commitAsHolder commits through an exclusive tail. Brokers authorized the tail's credential, and end
// the tail when it expires, so no other credential may use the holder.
func commitAsHolder(ctx context.Context, c *call, in *commitInput) error {
	found, _ := c.g.holders.Load(in.Holder)
	h, ok := found.(*holder)
	switch {
	case !ok || h.credential != c.session.key || h.log != c.log || h.cursor != in.Cursor:
		return code.New(code.NoLongerOwner, "the holder is unknown: its tail has ended, or has another gateway or credential")
	case h.sub == nil:
		return code.New(code.TakenOver, "another reader took over the durable subscription %q", h.cursor)
	}
	return claimError(h.sub.CommitPosition(ctx, in.Position))
}
