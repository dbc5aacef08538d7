// SPDX-License-Identifier: Apache-2.0

package session

import (
	"bytes"
	"errors"
	"net"
	"testing"
	"testing/synctest"

	"margay.dev/wire"
)

func TestSmallSendBypassesTheWriter(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, _ *network, server, client net.PacketConn) {
		b := listenOn(t, server, Config{}, echo)
		defer b.Close()
		c := dialBubble(t, b, client, Config{})
		defer func() { _ = c.Close(0, "") }()
		l := open(t, c)
		if _, got, err := ask(l, 1, []byte("direct")); err != nil || string(got) != "direct" {
			t.Fatalf("the echo is %q, %v", got, err)
		}
		if l.out.stopped != nil {
			t.Error("the lane started its writer")
		}
	})
}

// The peer's window is far larger than the queue, so only the lane's own bounds can stop Send.
func TestSendIsBoundedAndOrderedWhileNothingIsAcknowledged(t *testing.T) {
	const queue, size, congestionWindow = 16 << 10, 1000, 64 << 10
	inBubble(t, 0, func(t *testing.T, n *network, server, client net.PacketConn) {
		b := listenOn(t, server, Config{LaneWindow: 8 << 20}, echo)
		defer b.Close()
		c := dialBubble(t, b, client, Config{OutboundBytes: queue})
		defer func() { _ = c.Close(0, "") }()
		l := open(t, c)
		body := func(i uint64) []byte { return bytes.Repeat([]byte{byte(i)}, size) }
		n.setCut(true)
		var sent uint64
		for ; ; sent++ {
			err := l.Send(wire.AppendHeader(nil, wire.Header{Type: wire.TypePublish, Size: size, Corr: sent}), body(sent))
			if errors.Is(err, ErrLaneFull) {
				break
			}
			if err != nil || sent*size > queue+maxDirect+congestionWindow {
				t.Fatalf("the lane accepted %d bytes: %v", sent*size, err)
			}
			synctest.Wait()
		}
		n.setCut(false)
		for i := range sent {
			h, err := l.ReadHeader()
			if err != nil {
				t.Fatal(err)
			}
			if got, err := l.AppendBody(nil); err != nil || h.Corr != i || !bytes.Equal(got, body(i)) {
				t.Fatalf("frame %d arrived as frame %d, or damaged: %v", i, h.Corr, err)
			}
		}
		if _, _, err := ask(l, sent, nil); err != nil {
			t.Fatalf("after the outage: %v", err)
		}
	})
}

// The reader lags by megabytes, so the queue spans many buffers, and those are reused meanwhile.
func TestLongQueueKeepsItsFramesInOrder(t *testing.T) {
	const limit, frames = 6 << 20, 200
	body := func(i uint64) []byte { return bytes.Repeat([]byte{byte(i)}, []int{10, 100_000, maxGrown + 1}[i%3]) }
	inMemory(t, Config{OutboundBytes: limit}, func(t *testing.T, p *memoryPair) {
		t.Helper()
		p.server.SetMaxFrame(wire.MaxFrame)
		var sent uint64
		held := 0
		for i := range uint64(frames) {
			for ; sent < frames; sent++ {
				b := body(sent)
				err := p.near.Send(wire.AppendHeader(nil, wire.Header{Type: wire.TypePublish, Size: uint32(len(b)), Corr: sent}), b)
				if errors.Is(err, ErrLaneFull) {
					break
				}
				if held += len(b); err != nil || (i == 0 && held > limit) {
					t.Fatalf("the lane accepted %d bytes: %v", held, err)
				}
			}
			p.near.out.mu.Lock()
			size := 0
			if q := p.near.out.queued; q != nil {
				size = len(*q)
			}
			p.near.out.mu.Unlock()
			if size > keepBuffer {
				t.Fatalf("one buffer has %d bytes, which is too large to reuse", size)
			}
			h, err := p.far.ReadHeader()
			if err != nil {
				t.Fatal(err)
			}
			if got, err := p.far.AppendBody(nil); err != nil || h.Corr != i || !bytes.Equal(got, body(i)) {
				t.Fatalf("frame %d arrived as frame %d, or damaged: %v", i, h.Corr, err)
			}
			synctest.Wait()
		}
		if !p.near.HoldsAtMost(0, nil) {
			t.Error("the lane holds bytes that its peer has read")
		}
	})
}

func TestBrokenLaneFreesItsLongQueue(t *testing.T) {
	inMemory(t, Config{OutboundBytes: 6 << 20}, func(t *testing.T, p *memoryPair) {
		t.Helper()
		for range 10 {
			if err := p.near.Send(make([]byte, maxGrown)); err != nil {
				t.Fatal(err)
			}
		}
		p.far.Reset(0)
		synctest.Wait()
		if n := p.near.shared.cfg.Stats.Outbound.Load(); n != 0 {
			t.Errorf("%d bytes still count as queued", n)
		}
	})
}
