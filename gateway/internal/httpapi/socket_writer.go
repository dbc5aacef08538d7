// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"sync/atomic"
)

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
