// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime/debug"
	"sync"
	"time"
)

// detach continues an HTTP/1.1 response, whose header has been written, on a goroutine of the
// gateway. The handler can then return, which frees its deep stack, the request and the server's
// buffers. Detach returns false if the connection cannot be taken from the server.
//
// Rest gets a copy of the call without its request. It returns an error if a write failed.
func (c *call) detach(rest func(context.Context, *call) error) bool {
	if c.r.ProtoMajor != 1 || c.r.ProtoMinor != 1 || c.r.ContentLength != 0 {
		return false
	}
	conn, _, err := http.NewResponseController(c.w).Hijack()
	if err != nil {
		return false
	}
	d := *c
	d.w, d.r = chunkedBody{conn}, nil
	c.session, c.cleanups, c.detached = nil, nil, true
	d.g.running.Go(func() {
		defer d.survive()
		defer d.finish()
		defer d.count()
		ctx, cancel := context.WithCancel(d.g.stopping)
		var watcher sync.WaitGroup
		watcher.Go(func() {
			defer cancel()
			_, _ = conn.Read(make([]byte, 1)) // the caller sends nothing, so this waits for the close
		})
		defer watcher.Wait()
		disconnect := func() { _ = conn.Close() } // it may be closed already
		defer disconnect()
		defer context.AfterFunc(d.g.aborted, disconnect)()
		if rest(ctx, &d) == nil {
			d.setWriteDeadline(time.Now().Add(d.g.cfg.StallTimeout))
			_, _ = io.WriteString(conn, "0\r\n\r\n") // the last chunk; the caller may have left
		}
	})
	return true
}

// survive ends a panic of a detached response, as the server does for a handler. It must be deferred.
func (c *call) survive() {
	if p := recover(); p != nil {
		c.g.cfg.Logger.Error("gateway request panicked", "request", c.id, "panic", p, "stack", string(debug.Stack()))
	}
}

// chunkedBody is the [http.ResponseWriter] of a detached call. Each write is one unbuffered chunk.
type chunkedBody struct{ net.Conn }

func (chunkedBody) Header() http.Header { return http.Header{} }
func (chunkedBody) WriteHeader(int)     {}
func (chunkedBody) Flush()              {}

func (b chunkedBody) Write(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil // an empty chunk would end the response
	}
	if _, err := fmt.Fprintf(b.Conn, "%x\r\n%s\r\n", len(p), p); err != nil {
		return 0, err
	}
	return len(p), nil
}
