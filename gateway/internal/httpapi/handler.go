// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"crypto/rand"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-chi/chi/v5"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// tokenPath is the only route of the control plane that pages of the listed origins may call.
const tokenPath = "/v1/token"

// echoHeader is copied from a request to its response, so that a client can tell if a response
// belongs to another request, as on a connection that two processes share.
const (
	echoHeader = "Margay-Echo"
	maxEcho    = 64
)

// Handler serves the gateway's routes and passes all others to next. It adds its operations to the
// /openapi.json and /docs of next. Paths must reach it uncleaned, because keys may contain "//".
func (g *Gateway) Handler(next http.Handler) http.Handler {
	documents := &documents{own: g.api.OpenAPI(), next: next}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !g.introduce(w, r) {
			return
		}
		path := routePath(r.URL.EscapedPath())
		if methods := g.methods(r.Method, path); len(methods) > 0 && !isForwardedSettings(r.Method, path) {
			g.serve(w, r, path, methods)
			return
		}
		r.Header.Del(sentHeader) // a node that it is forwarded to has another clock
		switch {
		case isDocumentRequest(r.Method, path):
			documents.ServeHTTP(w, r)
		case path == tokenPath && g.listedOrigin(r):
			g.serveToken(w, r, next)
		case isQueueGroupPath(path):
			next.ServeHTTP(w, belowLogs(r))
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// introduce sets the headers by which clients know a gateway. If the request is too old, it responds and
// returns false.
func (g *Gateway) introduce(w http.ResponseWriter, r *http.Request) bool {
	if echo := r.Header.Get(echoHeader); echo != "" && len(echo) <= maxEcho {
		w.Header().Set(echoHeader, echo)
		r.Header.Del(echoHeader) // the request may be forwarded to a node, which would echo it too
	}
	now := time.Now()
	w.Header().Set(control.TimeHeader, strconv.FormatInt(now.UnixMilli(), 10))
	if err := checkAge(r.Header, now); err != nil {
		g.allowOrigin(w, r)
		(&call{g: g, w: w, r: r, id: rand.Text()}).fail(err)
		return false
	}
	return true
}

// serveToken lets a page exchange its user's ID token.
func (g *Gateway) serveToken(w http.ResponseWriter, r *http.Request, next http.Handler) {
	if g.allowOrigin(w, r); r.Method != http.MethodOptions {
		next.ServeHTTP(w, r)
		return
	}
	preflight(w.Header(), http.MethodPost)
	w.WriteHeader(http.StatusNoContent)
}

// routePath escapes the slashes in a cache key, so that the router sees it as one segment.
func routePath(path string) string {
	const keyAt = 9 // in /v1/tenants/T/namespaces/N/caches/C/keys/KEY
	parts := strings.SplitN(path, "/", keyAt+1)
	if len(parts) <= keyAt || parts[keyAt-1] != "keys" {
		return path
	}
	parts[keyAt] = strings.ReplaceAll(parts[keyAt], "/", "%2F")
	return strings.Join(parts, "/")
}

// methods returns the request's method if the path takes it, and otherwise all those that the path takes.
func (g *Gateway) methods(requested, path string) []string {
	all := []string{http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete}
	route := chi.NewRouteContext()
	if slices.Contains(all, requested) && g.router.Match(route, requested, path) {
		return []string{requested}
	}
	return slices.DeleteFunc(all, func(method string) bool {
		route.Reset()
		return !g.router.Match(route, method, path)
	})
}

func (g *Gateway) serve(w http.ResponseWriter, r *http.Request, path string, methods []string) {
	c := &call{g: g, w: w, id: rand.Text(), head: r.Method == http.MethodHead}
	ctx := context.WithValue(r.Context(), chi.RouteCtxKey, chi.NewRouteContext())
	c.r = r.WithContext(context.WithValue(ctx, callKey{}, c))
	c.r.URL = &url.URL{Path: r.URL.Path, RawPath: path, RawQuery: r.URL.RawQuery}
	if c.head {
		c.r.Method = http.MethodGet // net/http discards the body
	}
	h := w.Header()
	h.Set("X-Request-Id", c.id)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'; sandbox")
	h.Set("Cache-Control", "no-store")
	g.allowOrigin(w, r)
	switch allowed := strings.Join(methods, ", "); {
	case slices.Contains(methods, c.r.Method):
		g.router.ServeHTTP(w, c.r)
	case r.Method == http.MethodOptions:
		preflight(h, allowed)
		c.writeHeader(http.StatusNoContent)
	default:
		h.Set("Allow", allowed)
		c.fail(withStatus(http.StatusMethodNotAllowed, code.New(code.Unsupported, "this path takes %s", allowed)))
	}
}

// sameOrigin reports whether the request comes from the gateway's own pages, or from no browser.
func (c *call) sameOrigin() bool {
	origin := c.r.Header.Get("Origin")
	return origin == "" || strings.EqualFold(origin, "https://"+c.r.Host) ||
		(c.r.TLS == nil && strings.EqualFold(origin, "http://"+c.r.Host))
}

func (g *Gateway) listedOrigin(r *http.Request) bool {
	origin := r.Header.Get("Origin")
	return origin != "" && (slices.Contains(g.cfg.Origins, origin) || slices.Contains(g.cfg.Origins, "*"))
}

// allowOrigin lets a page of a listed origin read the response.
func (g *Gateway) allowOrigin(w http.ResponseWriter, r *http.Request) {
	if !g.listedOrigin(r) {
		return
	}
	h := w.Header()
	h.Set("Vary", "Origin")
	h.Set("Access-Control-Allow-Origin", r.Header.Get("Origin"))
	h.Set("Timing-Allow-Origin", r.Header.Get("Origin")) // reveals whether the page uses HTTP/2
	h.Set("Access-Control-Expose-Headers", "ETag, Margay-Echo, Margay-Expires, Margay-Shards, "+
		"Margay-Time, Margay-Version, Retry-After, X-Request-Id")
}

// preflight sets the headers of a response to OPTIONS. Tracing libraries add the last three request
// headers to every call, so they must pass although the gateway does not read them.
func preflight(h http.Header, methods string) {
	h.Set("Allow", methods)
	h.Set("Access-Control-Allow-Methods", methods)
	h.Set("Access-Control-Allow-Headers", "Authorization, Content-Encoding, Content-Type, Idempotency-Key, "+
		"If-Match, If-None-Match, Last-Event-ID, Margay-Echo, Margay-Sent, Prefer, Baggage, Traceparent, Tracestate")
	h.Set("Access-Control-Max-Age", "600")
}
