// SPDX-License-Identifier: Apache-2.0

package session

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// memoryPair is a connection in memory with one lane.
type memoryPair struct {
	listener       *MemoryListener
	client, server Conn
	near, far      *Lane
}

func inMemory(t *testing.T, cfg Config, test func(*testing.T, *memoryPair)) {
	t.Helper()
	inMemoryWith(t, (*MemoryListener).Dial, cfg, test)
}

func inMemoryWith(t *testing.T, dial func(*MemoryListener, context.Context, net.Addr) (Conn, error), cfg Config, test func(*testing.T, *memoryPair)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		p := &memoryPair{listener: ListenMemory(cfg)}
		accepted := make(chan error)
		go func() {
			var err error
			if p.server, err = p.listener.Accept(t.Context()); err == nil {
				p.far, err = p.server.AcceptLane(t.Context())
			}
			accepted <- err
		}()
		var err error
		if p.client, err = dial(p.listener, t.Context(), &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 7}); err == nil {
			p.near, err = p.client.OpenLane(t.Context())
		}
		if err := errors.Join(err, <-accepted); err != nil {
			t.Fatal(err)
		}
		test(t, p)
		if err := errors.Join(p.client.Close(0, ""), p.listener.Close()); err != nil {
			t.Error(err)
		}
	})
}

func TestMemoryLaneDeliversFramesThenEOF(t *testing.T) {
	inMemory(t, Config{}, func(t *testing.T, p *memoryPair) {
		t.Helper()
		if got := p.server.RemoteAddr().String(); got != "192.0.2.1:7" {
			t.Errorf("remote address %s", got)
		}
		p.server.SetMaxFrame(wire.MaxFrame)
		sizes := []int{0, 1, smallBuffer, 1 << 20, 3}
		body := func(n int) []byte { return bytes.Repeat([]byte{byte(n)}, n) }
		go func() {
			for _, n := range sizes {
				_ = p.near.Write(wire.AppendHeader(nil, wire.Header{Type: wire.TypePing, Size: uint32(n)}), body(n))
			}
			_ = p.near.CloseWrite()
		}()
		for _, n := range sizes {
			_, err := p.far.ReadHeader()
			if got, err2 := p.far.AppendBody(nil); err != nil || err2 != nil || !bytes.Equal(got, body(n)) {
				t.Fatalf("frame of %d bytes: got %d, %v, %v", n, len(got), err, err2)
			}
		}
		if _, err := p.far.ReadHeader(); !errors.Is(err, io.EOF) {
			t.Errorf("after the last frame: %v", err)
		}
	})
}

func TestMemoryWriteTimesOutWithoutReader(t *testing.T) {
	inMemory(t, Config{WriteTimeout: time.Second}, func(t *testing.T, p *memoryPair) {
		t.Helper()
		if err := p.near.Write([]byte("unread")); !errors.Is(err, code.Timeout) {
			t.Errorf("write: %v", err)
		}
		if _, err := p.far.ReadHeader(); !errors.Is(err, code.Timeout) {
			t.Errorf("read of the reset lane: %v", err)
		}
	})
}

func TestMemoryCloseInterruptsReadsAndWrites(t *testing.T) {
	inMemory(t, Config{}, func(t *testing.T, p *memoryPair) {
		t.Helper()
		errs := make(chan error, 2)
		go func() { errs <- p.near.Write([]byte("unread")) }()
		go func() {
			_, err := p.near.ReadHeader()
			errs <- err
		}()
		synctest.Wait()
		_ = p.server.Close(code.Unauthenticated, "revoked")
		for _, err := range []error{<-errs, <-errs, p.client.Err()} {
			if !errors.Is(err, code.Unauthenticated) {
				t.Errorf("got %v, want the peer's code", err)
			}
		}
	})
}

func TestMemoryLanesAreLimited(t *testing.T) {
	inMemory(t, Config{MaxLanes: 1}, func(t *testing.T, p *memoryPair) {
		t.Helper()
		if _, err := p.client.OpenLane(t.Context()); !errors.Is(err, code.TooMany) {
			t.Errorf("second lane: %v", err)
		}
		p.near.Reset(0)
		p.far.Reset(0)
		go func() { _, _ = p.server.AcceptLane(t.Context()) }()
		if _, err := p.client.OpenLane(t.Context()); err != nil {
			t.Errorf("lane after the first was closed: %v", err)
		}
	})
}

func TestBufferedMemoryConnectionWaitsAtTheLaneLimit(t *testing.T) {
	inMemoryWith(t, (*MemoryListener).DialBuffered, Config{MaxLanes: 1}, func(t *testing.T, p *memoryPair) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := p.client.OpenLane(ctx); !errors.Is(err, code.Timeout) || code.From(err).Class != code.ClassRefused {
			t.Errorf("while no lane is freed: %v", err)
		}
		relieve := func() {
			p.near.Reset(0)
			p.far.Reset(0)
		}
		if _, err := p.client.OpenLane(OnLaneLimit(t.Context(), relieve)); err != nil {
			t.Errorf("with a caller that frees a lane: %v", err)
		}
	})
}

func TestBufferedMemoryLaneKeepsOrderAndBound(t *testing.T) {
	inMemoryWith(t, (*MemoryListener).DialBuffered, Config{}, func(t *testing.T, p *memoryPair) {
		t.Helper()
		p.server.SetMaxFrame(wire.MaxFrame)
		sizes := []int{1, memoryBuffer / 2, memoryBuffer / 2, 1 << 20, 3}
		written := make(chan struct{}, len(sizes))
		go func() {
			for i, n := range sizes {
				_ = p.near.Write(wire.AppendHeader(nil, wire.Header{Type: wire.TypePing, Size: uint32(n)}), bytes.Repeat([]byte{byte(i)}, n))
				written <- struct{}{}
			}
			_ = p.near.CloseWrite()
		}()
		synctest.Wait()
		if len(written) != 2 {
			t.Errorf("%d writes returned before the first read, want the 2 that fit", len(written))
		}
		for i, n := range sizes {
			synctest.Wait() // so that the lane ends while its last frame is buffered
			_, err := p.far.ReadHeader()
			if got, err2 := p.far.AppendBody(nil); err != nil || err2 != nil || !bytes.Equal(got, bytes.Repeat([]byte{byte(i)}, n)) {
				t.Fatalf("frame %d: got %d bytes, %v, %v", i, len(got), err, err2)
			}
		}
		if _, err := p.far.ReadHeader(); !errors.Is(err, io.EOF) {
			t.Errorf("after the last frame: %v", err)
		}
	})
}
