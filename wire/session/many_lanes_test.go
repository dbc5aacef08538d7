// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

const manyLanes = 50

func frameOf(size int) []byte {
	return append(wire.AppendHeader(nil, wire.Header{Type: wire.TypePublish, Size: uint32(size)}), make([]byte, size)...)
}

// Credit alone would allow 1.6 MB.
func TestLanesOnTheLinkAreBoundedTogether(t *testing.T) {
	for name, size := range map[string]int{"large writes": 20_000, "small writes": 100} {
		t.Run(name, func(t *testing.T) {
			overPipes(t, Config{}, func(_ Conn, l *Lane) {
				defer l.Close()
				for l.Write(frameOf(size)) == nil {
					continue
				}
			}, func(t *testing.T, b *pipedBroker) {
				c := b.bareLink(t, alpnShared)
				for n := range uint64(manyLanes) {
					writeMessages(c, message{kind: msgData, lane: n + 1})
				}
				_ = c.SetReadDeadline(time.Now().Add(time.Second))
				total := 0
				for m, err := readMessage(c); err == nil; m, err = readMessage(c) {
					total += len(m.data)
				}
				if total < 32<<10 || total > 64<<10 {
					t.Errorf("%d bytes arrived without any reply", total)
				}
			})
		})
	}
}

// The window must grow to what a distant link carries, and pass from lanes that end to the others.
func TestLanesWithoutSocketsAllFinish(t *testing.T) {
	overPipes(t, Config{}, echo, func(t *testing.T, b *pipedBroker) {
		b.onDial = func(*delayedConn) error { return errConnRefused }
		c := b.connect(Config{})
		c.SetMaxFrame(wire.MaxFrame)
		began := time.Now()
		var lanes sync.WaitGroup
		for i := range manyLanes {
			l := open(t, c)
			if i%5 == 0 {
				time.AfterFunc(time.Duration(i)*7*time.Millisecond, func() { l.Reset(code.Cancelled) })
			}
			lanes.Go(func() {
				defer l.Close()
				if _, got, err := ask(l, 1, make([]byte, 100_000)); i%5 != 0 && len(got) != 100_000 {
					t.Errorf("lane %d: %d bytes, %v", i, len(got), err)
				}
			})
		}
		lanes.Wait()
		if took := time.Since(began); took > 6*time.Second { // the least window would need 40 s
			t.Errorf("the lanes took %v", took)
		}
	})
}

func TestFillersPassOnlyBetweenFrames(t *testing.T) {
	overPipes(t, Config{socketLanes: true}, echo, func(t *testing.T, b *pipedBroker) {
		c := b.connect(Config{})
		frame := frameOf(manyLanes)
		var lanes sync.WaitGroup
		for i := range manyLanes {
			l := open(t, c)
			lanes.Go(func() {
				defer l.Close()
				time.Sleep(maxSilence + time.Second) // one filler precedes the frame, and the next is due inside it
				_ = l.Write(frame[:i])
				time.Sleep(maxSilence)
				_ = l.Write(frame[i:], wire.AppendFrame(nil, 7, &wire.Ping{}))
				first, err1 := l.ReadHeader()
				second, err2 := l.ReadHeader()
				if first.Size != manyLanes || second.Corr != 7 {
					t.Errorf("split at %d: got %+v and %+v, %v", i, first, second, errors.Join(err1, err2))
				}
			})
		}
		lanes.Wait()
	})
}

// Lanes that never count as bulk keep the path full, for longer than the write timeout.
func TestYieldingLaneDoesNotStarve(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, _ *network, server, client net.PacketConn) {
		defer time.Sleep(time.Second) // quic-go does not wait for a write of slowSocket
		var ended atomic.Bool
		b := listenOn(t, server, Config{}, func(_ Conn, l *Lane) {
			defer l.Close()
			for _, err := l.ReadHeader(); err == nil; _, err = l.ReadHeader() {
				continue
			}
		})
		defer b.Close()
		c := dialBubble(t, b, slowSocket{client}, Config{WriteTimeout: 4 * time.Second})
		defer func() { _ = c.Close(0, "") }()
		var others sync.WaitGroup
		for range manyLanes {
			l := open(t, c)
			others.Go(func() {
				for !ended.Load() && l.Write(frameOf(10_000)) == nil {
					time.Sleep(burstPause)
				}
			})
		}
		l := open(t, c)
		l.ExpectBulk()
		if err := l.Write(frameOf(20_000)); err != nil {
			t.Error(err)
		}
		ended.Store(true)
		others.Wait()
	})
}

// slowSocket sends 200 packets a second.
type slowSocket struct{ net.PacketConn }

func (s slowSocket) WriteTo(p []byte, to net.Addr) (int, error) {
	time.Sleep(5 * time.Millisecond)
	return s.PacketConn.WriteTo(p, to)
}
