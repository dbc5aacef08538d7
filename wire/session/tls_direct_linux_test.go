// SPDX-License-Identifier: Apache-2.0

package session

import (
	"bytes"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
)

// directLane returns both ends of a lane with a TCP socket of its own. Nothing reads the server's end.
func directLane(t *testing.T, cfg Config) (client, server *Lane) {
	t.Helper()
	accepted := make(chan *Lane, 1)
	b := overSockets.listen(t, Config{}, func(c Conn, l *Lane) {
		c.SetMaxFrame(wire.MaxFrame)
		accepted <- l
		<-c.Done()
		l.Reset(code.Closed)
	})
	client = open(t, b.connect(cfg))
	t.Cleanup(func() { client.Reset(code.Closed) })
	if err := client.stream.(*tlsStream).raw.Conn.(*net.TCPConn).SetWriteBuffer(64 << 10); err != nil {
		t.Fatal(err)
	}
	return client, <-accepted
}

// frameNumber returns a frame whose body depends on its number.
func frameNumber(n uint64) []byte {
	body := bytes.Repeat([]byte{byte(n)}, 5000)
	return append(wire.AppendHeader(nil, wire.Header{Type: wire.TypePublish, Size: uint32(len(body)), Corr: n}), body...)
}

// endBurst lets the socket's next message be written directly, however soon it comes.
func endBurst(l *Lane) { l.stream.(*tlsStream).raw.wroteDirect = time.Time{} }

func hasWriter(l *Lane) bool {
	l.out.mu.Lock()
	defer l.out.mu.Unlock()
	return l.out.started || !l.out.idleAt.IsZero()
}

// fillSocket sends frames until a direct write leaves a remainder, and returns their number.
func fillSocket(t *testing.T, l *Lane) (sent uint64) {
	t.Helper()
	for ; !hasWriter(l); sent++ {
		endBurst(l)
		if err := l.Send(frameNumber(sent)); err != nil {
			t.Fatal(err)
		}
	}
	if sent < 2 {
		t.Fatal("the first frame was not written directly")
	}
	return sent
}

func wantFrames(t *testing.T, l *Lane, frames uint64) {
	t.Helper()
	for n := range frames {
		h, err := l.ReadHeader()
		if err != nil {
			t.Fatalf("frame %d of %d: %v", n, frames, err)
		}
		if frame, err := l.AppendBody(wire.AppendHeader(nil, h)); err != nil || !bytes.Equal(frame, frameNumber(n)) {
			t.Fatalf("frame %d has the number %d, or another body: %v", n, h.Corr, err)
		}
	}
}

func TestRemainderOfADirectWriteArrivesFirst(t *testing.T) {
	for name, follow := range map[string]func(l *Lane, next []byte) error{
		"nothing":     nil,
		"Send":        func(l *Lane, next []byte) error { return l.Send(next) },
		"Write":       func(l *Lane, next []byte) error { return l.Write(next) },
		"large Write": func(l *Lane, next []byte) error { return l.Write(bytes.Repeat(next, 10)) },
	} {
		t.Run(name, func(t *testing.T) {
			keepBusy(t)
			client, server := directLane(t, Config{})
			sent, done := fillSocket(t, client), make(chan error, 1)
			if follow == nil {
				wantFrames(t, server, sent)
				return
			}
			go func() { done <- errors.Join(follow(client, frameNumber(sent)), client.CloseWrite()) }()
			wantFrames(t, server, sent+1)
			var err error
			for err == nil {
				_, err = server.ReadHeader()
			}
			if closeErr := <-done; !errors.Is(err, io.EOF) || closeErr != nil {
				t.Errorf("the reader got %v, and the writer %v", err, closeErr)
			}
		})
	}
}

// The lane's writer would drain the remainder too, so this test has none.
func TestGathererWritesTheRemainderBeforeLaterRecords(t *testing.T) {
	for name, later := range map[string]func(*gatherer){
		"single": func(g *gatherer) { _, _ = g.Write([]byte("def")) },
		"joined": func(g *gatherer) { _ = g.gather(func() error { _, err := g.Write([]byte("def")); return err }) },
	} {
		var socket bytes.Buffer
		g := &gatherer{write: socket.Write}
		g.capture()
		_, _ = g.Write([]byte("abc"))
		remainder := g.release(func(p []byte) int { n, _ := socket.Write(p[:1]); return n })
		if g.capture() {
			t.Fatal("a direct write may overtake the remainder")
		}
		if later(g); remainder != 2 || socket.String() != "abcdef" {
			t.Errorf("%s: %d bytes remained, and the socket has %q", name, remainder, &socket)
		}
	}
}

// takeOneByte makes the socket's nonblocking writes behave as if it were nearly full.
func takeOneByte(s *plainSocket) {
	whole := s.send
	s.send = func(fd uintptr) {
		s.out.data = s.out.data[:1]
		whole(fd)
	}
}

// holdWrites blocks the socket's ordinary writes until resume is closed. The first one closes blocked.
func holdWrites(r *rawConn) (blocked, resume chan struct{}) {
	blocked, resume = make(chan struct{}), make(chan struct{})
	write := r.out.write
	r.out.write = func(p []byte) (int, error) {
		closeOnce(blocked)
		<-resume
		return write(p)
	}
	return blocked, resume
}

func TestRemainderCountsTowardsOutboundBytes(t *testing.T) {
	client, server := directLane(t, Config{OutboundBytes: 6000})
	raw := client.stream.(*tlsStream).raw
	takeOneByte(raw.socket)
	_, resume := holdWrites(raw)
	if first, second := client.Send(frameNumber(0)), client.Send(frameNumber(1)); first != nil || !errors.Is(second, ErrLaneFull) {
		t.Errorf("two sends returned %v and %v", first, second)
	}
	close(resume)
	wantFrames(t, server, 1)
}

func TestSendsToAPeerThatStopsReadingTimeOut(t *testing.T) {
	client, _ := directLane(t, Config{OutboundBytes: 1, WriteTimeout: 200 * time.Millisecond})
	// The kernel may find space for the remainder after all, and then the socket fills again.
	var err error
	for err == nil {
		endBurst(client)
		if err = client.Send(frameNumber(0)); errors.Is(err, ErrLaneFull) {
			drained := make(chan struct{})
			if !client.HoldsAtMost(0, func() { close(drained) }) {
				<-drained
			}
			err = nil
		}
	}
	wantCode(t, "a send to a peer that does not read", err, code.Timeout)
}

func TestSendDoesNotWaitForAWriteOfTheReader(t *testing.T) {
	client, server := directLane(t, Config{})
	s := client.stream.(*tlsStream)
	blocked, resume := holdWrites(s.raw)
	go s.tls.Write(frameNumber(0)) // holds TLS's write lock, as the response to a key update does
	<-blocked
	if err := client.Send(frameNumber(1)); err != nil {
		t.Fatal(err)
	}
	close(resume)
	wantFrames(t, server, 2)
}

func TestGatherAndSendLaterUseTheWriter(t *testing.T) {
	for name, send := range map[string]func(*Lane) error{
		"SendLater": func(l *Lane) error { return l.SendLater(frameNumber(0)) },
		"SetGather": func(l *Lane) error { l.SetGather(true); return l.Send(frameNumber(0)) },
	} {
		client, server := directLane(t, Config{})
		if err := send(client); err != nil || !hasWriter(client) {
			t.Errorf("%s wrote directly: %v", name, err)
		}
		wantFrames(t, server, 1)
	}
}

func TestRemainderOnTheLinkArrives(t *testing.T) {
	c := overTLS.listen(t, Config{}, echo).connect(Config{})
	l, link := open(t, c), c.(*tlsConn)
	mustAsk(t, l, 1)
	await.True(t, "the link to be idle", func() bool {
		link.state.Lock()
		defer link.state.Unlock()
		if link.sending {
			return false
		}
		link.raw.wroteDirect = time.Time{}
		takeOneByte(link.raw.socket)
		return true
	})
	mustAsk(t, l, 100)
}
