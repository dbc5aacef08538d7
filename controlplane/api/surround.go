// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"runtime/debug"
	"strconv"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/controlplane/internal/tenancy"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// request holds the state of one request, which the middleware fills in.
type request struct {
	id      string
	address string // address of its peer; no header can change that
	origin  tenancy.Origin
	method  string // GET for HEAD
	header  http.Header
	resets  []string                 // settings that a merge patch sets to null
	param   func(name string) string // returns a path parameter

	manifest manifestBody // the body, if the operation takes a manifest

	intent     store.Intent
	idempotent bool   // a success without a commit needs no audit entry
	preview    bool   // the request only describes a change, so only a denial is recorded
	problem    string // the code of the response, if it is an error
}

type requestKey struct{}

func of(ctx context.Context) *request {
	if r, ok := ctx.Value(requestKey{}).(*request); ok {
		return r
	}
	return &request{}
}

func requestID(ctx context.Context) string { return of(ctx).id }

// surround gives each request an id and limits, logs it, and turns a panic into an error response.
func (a *API) surround(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		req := &request{id: givenID(r.Header.Get("X-Request-Id")), address: peer(r.RemoteAddr), origin: originOf(r)}
		if req.id == "" {
			req.id = newID()
		}
		ctx := context.WithValue(r.Context(), requestKey{}, req)
		h := w.Header()
		h.Set("X-Request-Id", req.id)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Cache-Control", "no-store")
		seen := &statusWriter{ResponseWriter: w}
		begin := a.cfg.Wall()
		defer func() {
			if p := recover(); p != nil {
				a.cfg.Logger.Error("request panicked", "request", req.id, "panic", p, "stack", string(debug.Stack()))
				if seen.status == 0 {
					writeProblem(seen, control.NewProblem(internal(), req.id))
				}
			}
			level := slog.LevelDebug
			routine := r.URL.Path == tokenPath || req.intent.Entry.Action == reportStandbyID // sent all day
			if req.method != http.MethodGet && seen.status < 300 && !routine {
				level = slog.LevelInfo
			}
			a.cfg.Logger.Log(ctx, level, "request", "request", req.id, "method", r.Method, "path", r.URL.EscapedPath(), "status", seen.status,
				"subject", req.intent.Entry.Subject, "peer", req.address, "took", a.cfg.Wall().Sub(begin))
		}()
		if len(r.URL.EscapedPath()) > maxPath {
			p := control.NewProblem(code.New(code.TooLarge, "the path is longer than %d bytes", maxPath), req.id)
			p.Status, p.Title = http.StatusRequestURITooLong, http.StatusText(http.StatusRequestURITooLong)
			writeProblem(seen, p)
			return
		}
		if refuseExpired(seen, r, req.id) {
			return
		}
		inner := r.Clone(ctx)
		if r.Method == http.MethodHead {
			inner.Method = http.MethodGet // net/http discards the body
		}
		req.method, req.header = inner.Method, inner.Header
		next.ServeHTTP(seen, inner)
	})
}

// refuseExpired responds if a request's date is invalid or too old, and reports whether it has.
func refuseExpired(w http.ResponseWriter, r *http.Request, id string) bool {
	now := time.Now()
	err := control.CheckAge(r.Header, now)
	if err == nil {
		return false
	}
	p := control.NewProblem(err, id)
	if err.Code == code.Timeout {
		p.Status, p.Title = http.StatusRequestTimeout, http.StatusText(http.StatusRequestTimeout)
		// Other responses may pass through a gateway, which adds its own time.
		w.Header().Set(control.TimeHeader, strconv.FormatInt(now.UnixMilli(), 10))
	}
	writeProblem(w, p)
	return true
}

// givenID returns the caller's request id. It returns "" if the id is too long, or has characters
// that could forge a log field.
func givenID(s string) string {
	if len(s) > 64 {
		return ""
	}
	for _, c := range s {
		if (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '-' && c != '_' && c != '.' {
			return ""
		}
	}
	return s
}

func newID() string {
	b := make([]byte, 8)
	_, _ = rand.Read(b) // never fails
	return hex.EncodeToString(b)
}

// peer returns the address by which failed logins are counted. It is the connection's, regardless
// of headers. An IPv6 address counts as its /64 network.
func peer(remote string) string {
	host, _, err := net.SplitHostPort(remote)
	if err != nil {
		return remote
	}
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return host
	}
	ip = ip.Unmap()
	if ip.Is6() {
		if p, err := ip.WithZone("").Prefix(64); err == nil {
			return p.String()
		}
	}
	return ip.String()
}

type statusWriter struct {
	http.ResponseWriter
	status int
}

func (w *statusWriter) WriteHeader(status int) {
	if w.status == 0 {
		w.status = status
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *statusWriter) Write(b []byte) (int, error) {
	if w.status == 0 {
		w.status = http.StatusOK
	}
	return w.ResponseWriter.Write(b)
}

// Unwrap lets deadlines be set on the connection underneath.
func (w *statusWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
