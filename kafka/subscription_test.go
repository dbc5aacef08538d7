// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"testing"
	"testing/synctest"

	"margay.dev/wire"
	"margay.dev/wire/session"
)

// endlessSubscription returns a subscription to a broker that always has another frame.
func endlessSubscription(t *testing.T, size int, memory *fetchMemory) *subscription {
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
	s := startSubscription(lane, wire.Started{}, memory, make(chan struct{}, 1))
	s.setLimit(maxReadAhead)
	synctest.Wait()
	return s
}

func TestReadingAheadSharesOneLimitAndBlocksNoConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 100_000
		memory := &fetchMemory{limit: 2 * maxReadAhead}
		var all []*subscription
		for range 10 {
			all = append(all, endlessSubscription(t, size, memory))
		}
		if used := memory.used.Load(); used < memory.limit || used > memory.limit+2*size {
			t.Errorf("%d bytes are read ahead, with a limit of %d", used, memory.limit)
		}
		last := all[len(all)-1]
		last.take()
		synctest.Wait()
		if _, ok, _ := last.take(); !ok {
			t.Error("a consumer gets no frame while others hold the memory")
		}
		for _, s := range all {
			s.close()
		}
		if used := memory.used.Load(); used != 0 {
			t.Errorf("%d bytes are still counted", used)
		}
	})
}

func TestSmallRequestNeverGetsLargeBuffer(t *testing.T) {
	for _, size := range []int{0, 1024, 1025, pooledFrame, 1 << maxBufferBits, 1<<maxBufferBits + 1} {
		putBuffer(getBuffer(maxFetchBytes))
		if got := cap(*getBuffer(size)); got < size || got > max(4*size, 2<<minBufferBits) {
			t.Errorf("a request for %d bytes got %d", size, got)
		}
	}
}
