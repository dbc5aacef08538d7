// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	// writeChunk is the number of bytes that a caller must read within each stall timeout.
	writeChunk = 64 << 10
	// statusDisconnected is counted, as by nginx, for a request that its caller abandoned.
	statusDisconnected = 499

	jsonType   = "application/json"
	ndjsonType = "application/x-ndjson"
	binaryType = "application/octet-stream"
	eventsType = "text/event-stream"
)

// call is one request and its response.
type call struct {
	g    *Gateway
	w    http.ResponseWriter
	r    *http.Request
	id   string
	head bool // r is a HEAD request, rewritten to GET

	session *session
	log     string // the full name of the log in the path
	body    []byte
	charged int64 // bytes charged to the memory budgets for body
	calling bool  // the records that a push's error concerns are calls

	operation, peer string
	began           time.Time
	cleanups        []func()
	detached        bool // a copy of the call continues the response, and counts it

	status    int
	outcome   error
	truncated bool // the response's body could not be sent in full
}

type callKey struct{}

func callOf(ctx context.Context) *call { return ctx.Value(callKey{}).(*call) }

// admit surrounds every operation. It authenticates the caller, reads the body and counts the result.
func (g *Gateway) admit(ctx huma.Context, next func(huma.Context)) {
	c, op := callOf(ctx.Context()), ctx.Operation()
	c.operation, c.peer, c.began = op.OperationID, c.r.RemoteAddr, time.Now()
	err := g.enter()
	if err == nil {
		defer g.running.Done()
		defer c.finish()
		err = c.prepare(op)
	}
	if err != nil {
		c.fail(err)
	} else {
		next(ctx)
	}
	if c.status >= http.StatusInternalServerError && c.r.Context().Err() != nil {
		c.status = statusDisconnected
	}
	if !c.detached {
		c.count()
	}
}

// count adds the finished request to the metrics and the log.
func (c *call) count() {
	c.g.metrics.requests.WithLabelValues(c.operation, strconv.Itoa(c.status)).Inc()
	// The URL is not logged, because it can hold keys, receipts and a token.
	c.g.cfg.Logger.Debug("gateway request", "request", c.id, "operation", c.operation, "log", c.log,
		"status", c.status, "peer", c.peer, "took", time.Since(c.began))
}

func (c *call) prepare(op *huma.Operation) error {
	c.setWriteDeadline(time.Time{}) // each write sets its own
	if m := c.g.cfg.management; m != nil {
		if err := m.authenticate(c); err != nil {
			return err
		}
	}
	if c.r.ContentLength > maxBody {
		return bodyTooLarge()
	}
	if c.wantsSocket() && !c.sameOrigin() && !c.g.listedOrigin(c.r) {
		return code.New(code.PermissionDenied, "origin %.100q is not among the gateway's origins and differs from the host %.100q; "+
			"a proxy must pass the Host header", c.r.Header.Get("Origin"), c.r.Host)
	}
	credential, err := c.credential()
	if err != nil {
		return err
	}
	if err := normalizeQuery(c.r.URL, op); err != nil {
		return err
	}
	log := control.FullName(c.r.PathValue("tenant"), c.r.PathValue("namespace"), c.r.PathValue("name"))
	log = control.StoredName(log)
	if _, _, _, err := control.SplitName(log, "", ""); err != nil {
		return badRequest("%w", err)
	}
	c.log = log
	if c.session, err = c.g.pool.acquire(c.g.stopping, credential, false); err != nil {
		if errors.Is(err, code.Unauthenticated) {
			c.w.Header().Set("Connection", "close") // a crowd with stale keys would use up the server's connections
		}
		return err
	}
	if op.RequestBody == nil {
		return c.refuseBody()
	}
	return c.readBody()
}

// onFinish is like defer, but f also waits for a response that outlasts its handler.
func (c *call) onFinish(f func()) { c.cleanups = append(c.cleanups, f) }

func (c *call) finish() {
	for _, f := range slices.Backward(c.cleanups) {
		f()
	}
	if c.session != nil {
		c.g.bodies.Release(c.charged)
		c.session.bodies.Release(c.charged)
		c.session.release(c.outcome)
	}
	c.setWriteDeadline(time.Now().Add(c.g.cfg.StallTimeout)) // for the server's final flush
}

// spacedZone matches an RFC 3339 time whose unencoded + arrived as a space.
var spacedZone = regexp.MustCompile(`(T[\d:.]+) (\d\d:\d\d)$`)

// normalizeQuery refuses the mistakes that would otherwise drop a parameter silently.
func normalizeQuery(u *url.URL, op *huma.Operation) error {
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return badRequest("query: %w; percent-encode its values", err)
	}
	for _, p := range op.Parameters {
		switch values := query[p.Name]; {
		case p.In != "query" || len(values) == 0:
		case len(values) > 1 && p.Schema.Type != huma.TypeArray:
			return badRequest("query parameter %s is given %d times", p.Name, len(values))
		case values[0] == "" && (len(values) > 1 || needsValue(op, p) || p.Schema.Type == huma.TypeBoolean):
			return badRequest("query parameter %s is empty: give it a value or leave it out", p.Name)
		}
	}
	if isPlainQuery(u.RawQuery) {
		return nil
	}
	// An unencoded + wildcard arrives as a space.
	for i, pattern := range query["pattern"] {
		levels := strings.Split(pattern, "/")
		for j, level := range levels {
			if level == " " {
				levels[j] = "+"
			}
		}
		query["pattern"][i] = strings.Join(levels, "/")
	}
	for i, from := range query["from"] {
		query["from"][i] = spacedZone.ReplaceAllString(from, "$1+$2")
	}
	u.RawQuery = query.Encode()
	return nil
}

// isPlainQuery reports whether a query has no space to correct, and needs no encoding. The library's parser
// misreads what follows a parameter without "=".
func isPlainQuery(query string) bool {
	for parameter := range strings.SplitSeq(query, "&") {
		if strings.Count(parameter, "=") != 1 || strings.ContainsAny(parameter, "%+") {
			return false
		}
	}
	return true
}

// needsValue reports whether treating an empty parameter as absent could misplace or lose a write,
// or widen a trim to all shards, a loss to all objects or a cancellation to all groups.
func needsValue(op *huma.Operation, p *huma.Param) bool {
	return p.Required || op.OperationID == trimOperation || op.OperationID == lossOperation || op.OperationID == purgeOperation ||
		(p.Name == "at" && op.RequestBody != nil) ||
		slices.Contains([]string{"key", "shard_key", "if_version", "delta", "durable", "holder", "sequence", "shards", "doubt", "group", "dedup_key"}, p.Name) ||
		p.Name == "keep_reply" || p.Name == "reply_from" || p.Name == "reply_within"
}

func (c *call) setWriteDeadline(t time.Time) {
	_ = http.NewResponseController(c.w).SetWriteDeadline(t) // fails only on a closed connection
}

func (c *call) writeHeader(status int) {
	c.status = status
	c.w.WriteHeader(status)
}

// write sends b, and fails if the caller stops reading.
func (c *call) write(b []byte) error {
	for len(b) > 0 {
		c.setWriteDeadline(time.Now().Add(c.g.cfg.StallTimeout))
		done := c.g.memory.writing(func() { c.setWriteDeadline(time.Now()) })
		n, err := c.w.Write(b[:min(len(b), writeChunk)])
		done()
		if err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

func (c *call) respond(status int, mediaType string, body []byte) {
	c.w.Header().Set("Content-Type", mediaType)
	c.w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	c.writeHeader(status)
	c.truncated = c.write(body) != nil // the caller has disconnected or stalled
}

func (c *call) encode(status int, mediaType string, v any) error {
	body, err := appendJSON(nil, v)
	if err == nil {
		c.respond(status, mediaType, append(body, '\n'))
	}
	return err
}

func (c *call) ok(v any) error { return c.encode(http.StatusOK, jsonType, v) }
