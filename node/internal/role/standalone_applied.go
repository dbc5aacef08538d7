// SPDX-License-Identifier: Apache-2.0

package role

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// applyWait bounds the wait for the broker: the change is stored whether or not the broker has caught up.
const applyWait = 5 * time.Second

// respondOnceApplied delays the response to a catalog change until the broker has applied it, so that a client
// can publish to a stream right after creating it.
func (s *Standalone) respondOnceApplied(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			w = &appliedWriter{ResponseWriter: w, ctx: r.Context(), role: s}
		}
		next.ServeHTTP(w, r)
	})
}

func (s *Standalone) awaitApplied(ctx context.Context, version uint64) {
	ctx, cancel := context.WithTimeout(ctx, applyWait)
	defer cancel()
	_ = s.node.Broker.WaitApplied(ctx, version) // the change is stored either way
}

// appliedWriter holds back a response's header until the broker has applied the change in its ETag.
type appliedWriter struct {
	http.ResponseWriter
	ctx   context.Context //nolint:containedctx // the writer lives only as long as its request
	role  *Standalone
	wrote bool // the header has been written
}

func (w *appliedWriter) WriteHeader(status int) {
	if !w.wrote {
		w.wrote = true
		version, err := strconv.ParseUint(strings.Trim(w.Header().Get("ETag"), `"`), 10, 64) // the catalog version of the change
		if err == nil && status < 300 {
			w.role.awaitApplied(w.ctx, version)
		}
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *appliedWriter) Write(p []byte) (int, error) {
	if !w.wrote {
		w.WriteHeader(http.StatusOK)
	}
	return w.ResponseWriter.Write(p)
}

// Unwrap lets http.ResponseController reach the connection.
func (w *appliedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
