// SPDX-License-Identifier: Apache-2.0

package link

import (
	"testing"
	"testing/synctest"

	"margay.dev/kafka/internal/memory"
	"margay.dev/wire"
	"margay.dev/wire/session"
)

const (
	readAhead = 1 << 20
	limit     = 2 * readAhead
)

// endlessSubscription returns a subscription to a broker that always has another frame.
func endlessSubscription(t *testing.T, size int, shared *memory.Fetch) *Subscription {
	t.Helper()
	l := session.ListenMemory(session.Config{})
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		conn, err := l.Accept(t.Context())
		if err != nil {
			return
		}
		lane, err := conn.AcceptLane(t.Context())
		for err == nil {
			err = lane.Write(wire.AppendFrame(nil, 0, &wire.Deliver{Batch: make([]byte, size)}))
		}
	}()
	conn, err := l.Dial(t.Context(), l.Addr())
	if err != nil {
		t.Fatal(err)
	}
	conn.SetMaxFrame(wire.MaxFrame)
	lane, err := conn.OpenLane(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	s := startSubscription(lane, wire.Started{}, shared, make(chan struct{}, 1))
	s.SetLimit(readAhead)
	synctest.Wait()
	return s
}

func TestReadingAheadSharesOneLimitAndBlocksNoConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 100_000
		shared := memory.NewFetch(limit)
		var all []*Subscription
		for range 10 {
			all = append(all, endlessSubscription(t, size, shared))
		}
		if used := shared.Used(); used < limit || used > limit+2*size {
			t.Errorf("%d bytes are read ahead, with a limit of %d", used, limit)
		}
		last := all[len(all)-1]
		last.Take()
		synctest.Wait()
		if _, ok, _ := last.Take(); !ok {
			t.Error("a consumer gets no frame while others hold the memory")
		}
		for _, s := range all {
			s.Close()
		}
		if used := shared.Used(); used != 0 {
			t.Errorf("%d bytes are still counted", used)
		}
	})
}
