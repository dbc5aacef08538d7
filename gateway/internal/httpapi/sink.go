// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"

	"margay.dev/wire/wait"
)

func (c *call) wantsSocket() bool { return strings.EqualFold(c.r.Header.Get("Upgrade"), "websocket") }

func (c *call) wantsEvents() bool {
	return strings.Contains(strings.ToLower(strings.Join(c.r.Header["Accept"], ",")), eventsType)
}

func (c *call) live() bool {
	return c.r.Method == http.MethodGet && !c.head && (c.wantsSocket() || c.wantsEvents())
}

// openSink starts a live response. If the WebSocket handshake fails, it responds and returns nil.
// It calls left when the caller closes a WebSocket.
func openSink(c *call, left func()) sink {
	if !c.wantsSocket() {
		return openEventStream(c)
	}
	// The origin was checked before authentication.
	writer := &socketWriter{}
	conn, err := websocket.Accept(socketResponse{c.w, writer}, c.r, &websocket.AcceptOptions{InsecureSkipVerify: true})
	if err != nil {
		c.status = http.StatusBadRequest
		return nil
	}
	c.status = http.StatusSwitchingProtocols
	context.AfterFunc(conn.CloseRead(c.g.aborted), left)
	return socket{c.g, conn, writer}
}

// eventStream writes server-sent events. JSON has no raw line breaks, so data cannot end an event.
type eventStream struct{ c *call }

func openEventStream(c *call) eventStream {
	c.w.Header().Set("Content-Type", eventsType+"; charset=utf-8")
	c.w.Header().Set("X-Accel-Buffering", "no") // for nginx
	if c.r.ProtoMajor == 1 {
		c.w.Header().Set("Connection", "close") // a detached connection does not return to the server
	}
	c.writeHeader(http.StatusOK)
	return eventStream{c}
}

func (s eventStream) send(events ...event) error {
	size := 0
	for _, e := range events {
		size += e.estimate()
	}
	b := make([]byte, 0, size)
	for _, e := range events {
		if e.Name != eventMessage {
			b = append(b, "event: "+e.Name+"\n"...)
		}
		b = append(append(b, "id: "...), e.ID...)
		var err error
		if b, err = appendJSON(append(b, "\ndata: "...), e.Data); err != nil {
			return err
		}
		b = append(b, "\n\n"...)
	}
	return s.flush(b)
}

// keepAlive also moves the caller's position past records that its filters skipped.
func (s eventStream) keepAlive(position string) error {
	return s.flush([]byte(": keepalive\nid: " + position + "\n\n"))
}

func (s eventStream) flush(b []byte) error {
	err := s.c.write(b)
	if err == nil {
		err = http.NewResponseController(s.c.w).Flush()
	}
	s.c.setWriteDeadline(time.Time{}) // HTTP/2 resets a stream at its deadline even if it is idle
	return err
}

func (eventStream) close() {}

// socket writes each event as a WebSocket text message.
type socket struct {
	g      *Gateway
	conn   *websocket.Conn
	writer *socketWriter
}

func (s socket) send(events ...event) error {
	ctx, cancel := wait.WithStallTimeout(s.g.aborted, s.g.cfg.StallTimeout)
	defer cancel()
	defer s.g.memory.writing(cancel)()
	messages := make([][]byte, len(events))
	for i, e := range events {
		var err error
		if messages[i], err = appendEvent(make([]byte, 0, e.estimate()), e); err != nil {
			return err
		}
	}
	joined := 0
	for i, message := range messages {
		joined += len(message)
		// A longer write would make a slow caller look stalled.
		hold := i+1 < len(messages) && joined+len(messages[i+1]) <= writeChunk
		if !hold {
			joined = 0
		}
		s.writer.hold.Store(hold)
		if err := s.write(ctx, message); err != nil {
			return err
		}
	}
	return nil
}

// write sends one message, a large one in fragments, and reports the progress to ctx.
func (s socket) write(ctx context.Context, message []byte) error {
	defer wait.Progress(ctx)
	if len(message) <= writeChunk {
		return s.conn.Write(ctx, websocket.MessageText, message)
	}
	w, err := s.conn.Writer(ctx, websocket.MessageText)
	if err != nil {
		return err
	}
	for part := range slices.Chunk(message, writeChunk) {
		if _, err := w.Write(part); err != nil {
			return err
		}
		wait.Progress(ctx)
	}
	return w.Close()
}

func (s socket) keepAlive(string) error {
	ctx, cancel := context.WithTimeout(s.g.aborted, s.g.cfg.StallTimeout)
	defer cancel()
	return s.conn.Ping(ctx)
}

func (s socket) close() {
	_ = s.conn.Close(websocket.StatusGoingAway, "") // closes the connection even if the handshake fails
}

// socketWriter joins WebSocket messages into one write, because the library flushes each. The library calls
// Write under its lock and with its timeouts, so held messages are only ever sent along with a later frame.
type socketWriter struct {
	conn io.Writer
	hold atomic.Bool // another message follows the one that is being written
	held []byte      // nil unless a write is being collected, so that an idle socket has no buffer
}

func (w *socketWriter) Write(p []byte) (int, error) {
	// The library's reader writes pongs and the close frame at any time, and those must not wait.
	const wholeTextFrame = 0x81
	if w.hold.Load() && len(p) > 0 && p[0] == wholeTextFrame {
		w.held = append(w.held, p...)
		return len(p), nil
	}
	if w.held == nil {
		return w.conn.Write(p)
	}
	w.held = append(w.held, p...)
	_, err := w.conn.Write(w.held)
	w.held = nil
	if err != nil {
		return 0, err
	}
	return len(p), nil
}

// socketResponse makes the library that hijacks it write through a socketWriter.
type socketResponse struct {
	http.ResponseWriter
	writer *socketWriter
}

func (r socketResponse) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffers, err := http.NewResponseController(r.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, err
	}
	r.writer.conn = conn
	buffers.Writer.Reset(r.writer) // it is empty, because the server has flushed the response's header
	return conn, buffers, nil
}
