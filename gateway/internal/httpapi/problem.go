// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"errors"
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/client"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// httpError adds to an error what its code does not imply.
type httpError struct {
	error
	status   int // 0 for that of the code
	details  []control.Problem
	unfenced bool // one of a batch's shards has not fenced it
}

func (e *httpError) Unwrap() error { return e.error }

func withStatus(status int, err error) error { return &httpError{error: err, status: status} }

func badRequest(format string, args ...any) error { return code.New(code.BadRequest, format, args...) }

func shuttingDown() error {
	return code.New(code.ShuttingDown, "the gateway is shutting down").Retry(time.Second)
}

// statusOf extends [control.HTTPStatus] to the codes that only brokers return.
func statusOf(c code.Code) int {
	switch c {
	case code.NoLongerOwner, code.Cut, code.NotANumber, code.TakenOver:
		return http.StatusConflict
	case code.OutOfRange:
		return http.StatusGone
	case code.ProducersFull, code.BufferFull:
		return http.StatusTooManyRequests
	case code.Closed, code.Cancelled, code.Quarantined:
		return http.StatusServiceUnavailable
	case code.OutcomeUnknown:
		return http.StatusGatewayTimeout
	default:
		return control.HTTPStatus(c)
	}
}

// lastingLimit reports whether a shard's table is full for longer than a caller should wait in silence.
func lastingLimit(e *code.Error) bool {
	return e.Details.Set.Has(code.DetailLimit) && (e.Code == code.ProducersFull || (e.Code == code.TooMany && e.RetryAfter > time.Second))
}

// problem records err as the request's outcome and describes it for the caller.
func (c *call) problem(err error) *control.ProblemDocument {
	c.outcome = err
	e := code.From(err)
	switch {
	case c.g.stopping.Err() != nil && e.Class != code.ClassUnknown && (e.Code == code.Cancelled || e.Code == code.Closed):
		e = code.From(shuttingDown())
	case lastingLimit(e) && e.Class == code.ClassRefused:
		final := *e
		final.Class = code.ClassFatal
		e = &final
	case e.Code == code.Internal:
		c.g.cfg.Logger.Error("gateway request failed", "request", c.id, "error", err)
		e = code.New(code.Internal, "internal error; search the gateway's log for the request id")
	}
	if shards, ok := client.Internal.CurrentShards(e); ok {
		c.w.Header().Set("Margay-Shards", strconv.Itoa(shards))
	}
	doc := control.NewProblem(e, c.id)
	doc.Status, doc.Fenced = statusOf(e.Code), wire.Fenced(e) && c.r.URL.Query().Has("sequence")
	if h, ok := errors.AsType[*httpError](err); ok {
		doc.Fenced = doc.Fenced && !h.unfenced
		if doc.Errors = h.details; h.status != 0 {
			doc.Status = h.status
		}
	}
	if e.Code == code.Unsupported || e.Code == code.TooLarge { // their remedies are for Go clients
		doc.Remedy = code.BadRequest.Remedy()
	}
	c.explainMissing(e, doc)
	doc.Title = http.StatusText(doc.Status)
	return doc
}

// fail responds with a problem document.
func (c *call) fail(err error) {
	doc := c.problem(err)
	if id := c.r.Header.Get("Last-Event-ID"); id != "" && c.wantsEvents() && doc.Class != code.ClassFatal.String() {
		// An EventSource stops reconnecting after any status but 200.
		_ = openEventStream(c).send(event{Name: eventEnd, ID: id, Data: doc}) // the caller has disconnected
		return
	}
	h := c.w.Header()
	if doc.RetryAfter != nil {
		h.Set("Retry-After", strconv.Itoa(int(math.Ceil(time.Duration(*doc.RetryAfter).Seconds()))))
	}
	if doc.Status == http.StatusUnauthorized {
		h.Set("WWW-Authenticate", `Bearer realm="margay"`)
	}
	if c.r.ContentLength != 0 && c.body == nil && c.r.ProtoMajor == 1 {
		h.Set("Connection", "close") // otherwise net/http waits for the body before it responds
	}
	_ = c.encode(doc.Status, control.ProblemType, doc) // the document always encodes
}

// validationProblem converts the library's errors about parameters, leaving out their values.
func validationProblem(ctx huma.Context, _ string, v any) (any, error) {
	model, ok := v.(*huma.ErrorModel)
	if !ok {
		return v, nil
	}
	err := &httpError{error: badRequest("%s", model.Detail), status: model.Status}
	for _, d := range model.Errors[:min(len(model.Errors), maxDetails)] {
		err.details = append(err.details, control.Problem{Path: d.Location, Message: d.Message})
	}
	if len(err.details) > 0 {
		err.error = badRequest("%s", err.details[0].String())
	}
	c := callOf(ctx.Context())
	c.status = model.Status
	return c.problem(err), nil
}

// maxDetails bounds the errors listed in one problem document.
const maxDetails = 100
