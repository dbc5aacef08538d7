// SPDX-License-Identifier: Apache-2.0

package session

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
)

// bare returns a TLS connection without a session, as a foreign client would open.
func (b *broker) bare(t *testing.T) *tls.Conn {
	t.Helper()
	conf := b.Client.Clone()
	conf.NextProtos = []string{ALPN}
	conf.MinVersion = tls.VersionTLS13
	nc, err := net.Dial("tcp", b.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	_ = nc.SetDeadline(time.Now().Add(patience))
	c := tls.Client(nc, conf)
	if err := c.HandshakeContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	return c
}

// greet sends a preface and returns the response.
func greet(t *testing.T, c *tls.Conn, p preface) message {
	t.Helper()
	if _, err := c.Write(p.append(nil)); err != nil {
		t.Fatal(err)
	}
	m, err := readMessage(c)
	if err != nil {
		t.Fatalf("no response to %+v: %v", p, err)
	}
	return m
}

func wantRefused(t *testing.T, what string, m message, want code.Code) {
	t.Helper()
	if m.kind != msgRefused || m.code != want || m.text == "" {
		t.Errorf("%s: got %+v, want a refusal with %v", what, m, want)
	}
}

// Any invalid preface is refused with a response, and a valid connection is still served.
func TestHostilePrefaces(t *testing.T) {
	b := overTLS.listen(t, Config{}, echo)
	good := preface{kind: prefaceNew, id: sessionID{1}}
	for what, change := range map[string]func(b []byte){
		"wrong magic":      func(b []byte) { b[0]++ },
		"reserved":         func(b []byte) { b[6] = 1 },
		"kind 0":           func(b []byte) { b[5] = 0 },
		"kind 4":           func(b []byte) { b[5] = 4 },
		"a move of lane 0": func(b []byte) { b[5] = byte(prefaceMove) },
		"a link's lane":    func(b []byte) { b[40] = 1 },
		"a join to lane 0": func(b []byte) { b[5] = byte(prefaceJoin) },
		"no id":            func(b []byte) { clear(b[8:40]) },
	} {
		raw := good.append(nil)
		change(raw)
		c := b.bare(t)
		_, _ = c.Write(append(raw, make([]byte, 100<<10)...)) // followed by more data
		if m, err := readMessage(c); err == nil {
			wantRefused(t, what, m, code.Protocol)
		} // otherwise the rest hit a closed connection before the response was read
		_, err := io.Copy(io.Discard, c)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s: the connection is still open", what)
		}
	}
	newer := good.append(nil)
	newer[4] = 2
	c := b.bare(t)
	_, _ = c.Write(newer)
	m, err := readMessage(c)
	if err != nil {
		t.Fatal(err)
	}
	wantRefused(t, "a newer version", m, code.Unsupported)
	wantRefused(t, "a join of an unknown session", greet(t, b.bare(t), preface{kind: prefaceJoin, id: sessionID{9}, lane: 1}), code.Unavailable)
	honest(t, b)
}

func honest(t *testing.T, b *broker) {
	t.Helper()
	c := b.connect(Config{})
	l := open(t, c)
	if _, _, err := ask(l, 1, make([]byte, 100)); err != nil {
		t.Errorf("an honest client: %v", err)
	}
	_ = l.Close()
	_ = c.Close(0, "")
}

// A client without TLS 1.3 and margay/1 is refused, and the listener keeps working.
func TestOnlyTLS13(t *testing.T) {
	b := overTLS.listen(t, Config{}, echo)
	addr := b.Listener.Addr().String()
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	_, _ = nc.Write([]byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"))
	_ = nc.SetDeadline(time.Now().Add(patience))
	if _, err := io.Copy(io.Discard, nc); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("plain TCP: the connection is still open")
	}
	for what, change := range map[string]func(c *tls.Config){
		"TLS 1.2":          func(c *tls.Config) { c.MinVersion, c.MaxVersion = tls.VersionTLS12, tls.VersionTLS12 },
		"another protocol": func(c *tls.Config) { c.NextProtos = []string{"h2"} },
		"no protocol":      func(c *tls.Config) { c.NextProtos = nil },
	} {
		conf := b.Client.Clone()
		conf.NextProtos = []string{ALPN}
		change(conf)
		c, err := (&tls.Dialer{Config: conf}).DialContext(t.Context(), "tcp", addr)
		if err != nil {
			continue
		}
		_ = c.SetDeadline(time.Now().Add(patience))
		_, _ = c.Write((&preface{kind: prefaceNew, id: sessionID{1}}).append(nil))
		if n, err := io.Copy(io.Discard, c); n > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s: read %d bytes, %v; want the connection closed without a response", what, n, err)
		}
		_ = c.Close()
	}
	// A client also rejects a server that does not speak TLS.
	ln := tcp(t)
	defer ln.Close()
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			_, _ = c.Write([]byte("SSH-2.0-OpenSSH\r\n"))
			_ = c.Close()
		}
	}()
	_, err = overTLS.dial(t.Context(), ln.Addr().String(), b.Client, Config{})
	if err == nil || (!errors.Is(err, code.Protocol) && !errors.Is(err, code.Unavailable)) {
		t.Errorf("a server without TLS: %v", err)
	}
	honest(t, b)
}

// A connection that sends no preface within the handshake timeout is closed.
func TestSlowPreface(t *testing.T) {
	b := overTLS.listen(t, Config{HandshakeTimeout: 300 * time.Millisecond}, echo)
	silent, err := net.Dial("tcp", b.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	slow := b.bare(t)
	_, _ = slow.Write(make([]byte, 1))
	_ = silent.SetDeadline(time.Now().Add(patience))
	for what, c := range map[string]net.Conn{"no bytes sent": silent, "a byte of a preface": slow} {
		if _, err := io.Copy(io.Discard, c); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s: the connection is still open", what)
		}
	}
}

// A lane number cannot be in use twice, and a closed session accepts no more lanes.
func TestJoins(t *testing.T) {
	b := overSockets.listen(t, Config{MaxLanes: 2}, echo)
	c := b.connect(Config{}).(*tlsConn)
	l := open(t, c)
	join := preface{kind: prefaceJoin, id: c.id, lane: 1}
	wantRefused(t, "a replayed join", greet(t, b.bare(t), join), code.Protocol)
	join.lane = 70
	if m := greet(t, b.bare(t), join); m.kind != msgAccepted {
		t.Errorf("a second lane: %+v", m)
	}
	join.lane = 71
	wantRefused(t, "a lane over the limit of two", greet(t, b.bare(t), join), code.TooMany)
	wantRefused(t, "a duplicate session id", greet(t, b.bare(t), preface{kind: prefaceNew, id: c.id}), code.Protocol)
	if _, _, err := ask(l, 1, nil); err != nil {
		t.Errorf("request on the existing lane: %v", err)
	}
	_ = l.Close()
	_ = c.Close(0, "")
	await.True(t, "the session to end", func() bool {
		return greet(t, b.bare(t), join).code == code.Unavailable
	})
	if _, err := c.OpenLane(t.Context()); !errors.Is(err, code.Closed) {
		t.Errorf("a lane of a closed connection: %v", err)
	}
}

// A malformed link message ends the session with a protocol error. Messages about unknown lanes are
// ignored.
func TestHostileLink(t *testing.T) {
	b := overTLS.listen(t, Config{}, echo)
	for i, bad := range [][]byte{
		(&message{kind: msgDone, lane: 1}).append(nil),
		(&message{kind: msgAccepted}).append(nil),
		(&message{kind: msgReset}).append(nil),
		bytes.Repeat([]byte{0xff}, messageSize),
		binary.LittleEndian.AppendUint32(append([]byte{byte(msgClose), 0}, 0, 0), 0xffffffff),
	} {
		c := b.bare(t)
		if m := greet(t, c, preface{kind: prefaceNew, id: sessionID{byte(i + 1)}}); m.kind != msgAccepted || m.lane == 0 {
			t.Fatalf("a session: %+v", m)
		}
		harmless := (&message{kind: msgStop, lane: 5}).append(nil)
		harmless = (&message{kind: msgReset, lane: 6, code: code.Cancelled}).append(harmless)
		_, _ = c.Write(append(append(harmless, bad...), make([]byte, messageSize)...))
		if m, err := readMessage(c); err != nil || m.kind != msgDone || m.lane != 6 {
			t.Errorf("%d: for an unknown lane: got %+v, %v; want msgDone for lane 6", i, m, err)
		}
		if m, err := readMessage(c); err != nil || m.kind != msgClose || m.code != code.Protocol {
			t.Errorf("%d: got %+v, %v; want a close with a protocol error", i, m, err)
		}
	}
	honest(t, b)
}

// A TCP connection that ends without TLS close_notify is an error, even between frames and
// whichever side ended it. The session stays open.
func TestTruncatedConnectionIsAnError(t *testing.T) {
	got := make(chan error, 1)
	b := overSockets.listen(t, Config{}, func(_ Conn, l *Lane) {
		defer func() { _ = l.Close() }()
		for {
			if _, err := l.ReadHeader(); err != nil {
				got <- err
				return
			}
		}
	})
	c := b.connect(Config{})
	for what, cut := range map[string]func(r *rawConn){
		"FIN": func(r *rawConn) { _ = r.Close() },
		"RST": (*rawConn).kill,
	} {
		l := open(t, c)
		if err := l.Write(wire.AppendFrame(nil, 1, &wire.Ping{})); err != nil {
			t.Fatal(err)
		}
		cut(l.stream.(*tlsStream).raw)
		err := <-got
		if errors.Is(err, io.EOF) {
			t.Errorf("%s was reported as io.EOF", what)
		}
		wantCode(t, what, err, code.Unavailable)
		_ = l.Close()
	}
	if c.Err() != nil {
		t.Errorf("the session: %v", c.Err())
	}
	l := open(t, c)
	_ = l.Close()
	if err := <-got; !errors.Is(err, io.EOF) {
		t.Errorf("graceful close: got %v, want io.EOF", err)
	}
}

// Both sides close the session after Idle if the peer is silent.
func TestDeadPeer(t *testing.T) {
	b := overTLS.listen(t, Config{KeepAlive: 100 * time.Millisecond, Idle: time.Second}, echo)
	c := b.bare(t)
	began := time.Now() // before the last message that the broker receives
	if m := greet(t, c, preface{kind: prefaceNew, id: sessionID{1}}); m.kind != msgAccepted {
		t.Fatal(m)
	}
	asked := 0
	for {
		m, err := readMessage(c)
		if err != nil {
			break
		}
		if m.kind == msgAlive && m.code == 1 {
			asked++
		}
	}
	if took := time.Since(began); asked == 0 || took < time.Second {
		t.Errorf("closed after %v and %d pings, want at least 1s and one ping", took, asked)
	}
	// A live peer is kept, however long it is idle.
	quiet := b.connect(Config{KeepAlive: time.Hour, Idle: time.Hour})
	select {
	case <-quiet.Done():
		t.Errorf("an idle client was disconnected: %v", quiet.Err())
	case <-time.After(3 * time.Second):
	}
}

// Beyond MaxSockets a lane is refused with a reason. Existing lanes continue, and closing some
// stops counting them.
func TestSocketsAreBounded(t *testing.T) {
	var stats Stats
	b := overSockets.listen(t, Config{MaxSockets: 16, Stats: &stats}, echo)
	c := b.connect(Config{})
	var lanes []*Lane
	for {
		l, err := c.OpenLane(t.Context())
		if err != nil {
			wantCode(t, "a lane over the limit", err, code.TooMany)
			break
		}
		if lanes = append(lanes, l); len(lanes) > 16 {
			t.Fatal("more than 16 lanes were opened")
		}
	}
	if len(lanes) < 12 || stats.RefusedConns.Load() == 0 {
		t.Errorf("%d lanes of 16 connections, %d refused", len(lanes), stats.RefusedConns.Load())
	}
	if _, err := b.dial(t.Context(), Config{}); err == nil {
		t.Error("a connection over the limit was accepted")
	}
	for _, l := range lanes {
		if _, _, err := ask(l, 1, nil); err != nil {
			t.Errorf("request on an existing lane: %v", err)
		}
		_ = l.Close()
	}
	await.True(t, "a socket to stop counting", func() bool {
		l, err := c.OpenLane(t.Context())
		if err == nil {
			_ = l.Close()
		}
		return err == nil
	})
}

// FuzzPreface checks that a preface is either refused or has one canonical encoding.
func FuzzPreface(f *testing.F) {
	f.Add((&preface{kind: prefaceNew, id: sessionID{1}}).append(nil))
	f.Add((&preface{kind: prefaceJoin, id: sessionID{1}, lane: 7}).append(nil))
	f.Add((&preface{kind: prefaceMove, id: sessionID{1}, lane: 7}).append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) != prefaceSize {
			return
		}
		p, err := parsePreface([prefaceSize]byte(b))
		if err == nil && !bytes.Equal(p.append(nil), b) {
			t.Errorf("%x is read as %+v", b, p)
		}
	})
}

// FuzzMessage checks that a link message is either refused or has one canonical encoding within its
// limits.
func FuzzMessage(f *testing.F) {
	for _, m := range []message{
		{kind: msgAccepted, lane: 4096},
		{kind: msgRefused, code: code.TooMany, text: "full"},
		{kind: msgAlive, code: 1},
		{kind: msgReset, code: code.Cancelled, lane: 3},
		{kind: msgStop, lane: 4},
		{kind: msgDone, lane: 5},
		{kind: msgClose, text: "bye"},
		{kind: msgData, lane: 1, data: []byte{0xff, 0}},
		{kind: msgCredit, lane: 2, code: linkWindow},
		{kind: msgFinish, lane: 3},
		{kind: msgMoved, lane: 4},
	} {
		f.Add(m.append(nil))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		r := bytes.NewReader(b)
		m, err := readMessage(r)
		if err == nil && !bytes.Equal(m.append(nil), b[:len(b)-r.Len()]) {
			t.Errorf("%x is read as %+v", b, m)
		}
		if len(m.text) > maxText || cap(m.data) > maxData {
			t.Errorf("%d bytes of text and %d of data", len(m.text), cap(m.data))
		}
	})
}
