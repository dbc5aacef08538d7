// SPDX-License-Identifier: Apache-2.0

package httpserver

import (
	"io"
	"net/http"
	"time"

	"margay.dev/wire/wait"
)

// A server's timeouts for a request and its response. [ExtendDeadlines] restarts them.
const (
	ReadTimeout  = 30 * time.Second
	WriteTimeout = time.Minute
)

// ExtendDeadlines lets a body take any time in either direction, as long as it makes progress. The
// deadlines of [http.Server] apply to the whole exchange.
func ExtendDeadlines(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength != 0 {
			r = r.WithContext(r.Context()) // the server inspects the original's Body
			r.Body = ExtendingBody(w, r, ReadTimeout)
		}
		next.ServeHTTP(&extendingWriter{ResponseWriter: w}, r)
	})
}

// ExtendingBody returns a request's body, whose progress renews the read deadline by timeout. It renews
// the write deadline too, which runs from the start of the request.
//
// A request with an Idempotency-Key may be overtaken by its retry, and must arrive while a shard still
// recognizes it. It keeps its deadline, unless it has a sequence: then the shard learns its age, and
// refuses it if it may have forgotten the retry.
func ExtendingBody(w http.ResponseWriter, r *http.Request, timeout time.Duration) io.ReadCloser {
	const maxFencedTime = 30 * time.Minute // half the life of a fence in a shard that is not crowded
	start := time.Now()
	return wait.OnStep(r.Body, func() {
		c, now := http.NewResponseController(w), time.Now()
		if r.Header.Get("Idempotency-Key") != "" && (!r.URL.Query().Has("sequence") || now.Sub(start) > maxFencedTime) {
			return
		}
		_ = c.SetReadDeadline(now.Add(timeout))                     // else the server's applies
		_ = c.SetWriteDeadline(now.Add(max(timeout, WriteTimeout))) // likewise
	})
}

type extendingWriter struct {
	http.ResponseWriter
	pending int // bytes since the deadline was renewed
}

func (w *extendingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *extendingWriter) Write(p []byte) (written int, _ error) {
	for {
		n, err := w.ResponseWriter.Write(p[written:min(len(p), written+wait.Step)])
		written += n
		w.pending += n
		if w.pending >= wait.Step {
			w.pending = 0
			_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(time.Now().Add(WriteTimeout)) // else the server's applies
		}
		if err != nil || written == len(p) {
			return written, err
		}
	}
}
