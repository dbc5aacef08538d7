// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/logs"
	"margay.dev/controlplane/internal/raftdb"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// failure is an error on its way out: a problem document without the request's id yet.
type failure struct{ doc *control.ProblemDocument }

// GetStatus, ContentType and GetHeaders are how huma asks.
func (f *failure) GetStatus() int            { return f.doc.Status }
func (f *failure) Error() string             { return f.doc.Detail }
func (f *failure) ContentType(string) string { return control.ProblemType }

func (f *failure) GetHeaders() http.Header {
	h := http.Header{}
	setHeaders(h, f.doc)
	return h
}

func setHeaders(h http.Header, doc *control.ProblemDocument) {
	if doc.RetryAfter != nil {
		h.Set("Retry-After", strconv.Itoa(int(math.Ceil(time.Duration(*doc.RetryAfter).Seconds()))))
	}
	if doc.Status == http.StatusUnauthorized {
		h.Set("WWW-Authenticate", `Bearer realm="margay"`)
	}
	if code.SubcodeNamed(doc.Subcode) == code.TooManyFailedLogins {
		h.Set("Connection", "close") // a crowd with stale keys would use up the server's connections
	}
}

// fail converts an error to a response. An unexpected error is logged instead of returned, because
// it may name files or contain another tenant's input.
func (a *API) fail(ctx context.Context, err error) error { return a.failure(ctx, err) }

func (a *API) failure(ctx context.Context, err error) *failure {
	var invalid *logs.InvalidError
	e := code.From(logs.Coded(err))
	f := &failure{doc: control.NewProblem(e, "")}
	switch {
	case errors.As(err, &invalid):
		f.doc.Detail, f.doc.Errors = invalid.What, invalid.Problems
		if e.Code == code.BadRequest {
			return f.status(http.StatusUnprocessableEntity)
		}
	case errors.Is(err, catalog.ErrVersion):
		return f.status(http.StatusPreconditionFailed)
	case errors.Is(err, catalog.ErrUnavailable):
		a.cfg.Logger.Warn("request failed", "request", requestID(ctx), "error", err)
		f.doc.Detail = "the control plane's database is unreachable or read-only; nothing was changed"
		if errors.Is(err, raftdb.ErrDisksFull) {
			f.doc.Detail = raftdb.ErrDisksFull.Error() + ", so nothing was changed: " + raftdb.SpaceAdvice
		} else if a.joined() {
			f.doc.Detail = "most of the catalog's voters are down or unreachable, so nothing was changed: " + raftdb.MajorityAdvice
		}
	case e.Code == code.Internal || e.Code == code.OutcomeUnknown || e.Code == code.StorageFull:
		a.cfg.Logger.Error("request failed", "request", requestID(ctx), "error", err)
		if e.Code == code.Internal {
			e = internal()
		} else {
			e = code.New(e.Code, "the catalog could not store the change")
		}
		f.doc = control.NewProblem(e, "")
	}
	return f
}

func (f *failure) status(status int) *failure {
	f.doc.Status, f.doc.Title = status, http.StatusText(status)
	return f
}

func internal() *code.Error {
	return code.New(code.Internal, "internal error; search the server's log for the request id")
}

// problems turns every error, ours and those of the library, into the one form, under the id of its request. The library
// repeats the value that it refused, which may be a secret: that is left out.
func (a *API) problems(ctx huma.Context, _ string, v any) (any, error) {
	var doc control.ProblemDocument
	switch e := v.(type) {
	case *failure:
		doc = *e.doc
	case *huma.ErrorModel:
		doc = *fromLibrary(e)
		doc.Remedy = cmp.Or(a.validationRemedy(ctx.Operation(), e.Errors), doc.Remedy)
	default:
		return v, nil
	}
	req := of(ctx.Context())
	doc.RequestID, req.problem = req.id, doc.Code
	return &doc, nil
}

func fromLibrary(e *huma.ErrorModel) *control.ProblemDocument {
	c := code.BadRequest
	switch e.Status {
	case http.StatusRequestEntityTooLarge:
		c = code.TooLarge
	case http.StatusUnsupportedMediaType, http.StatusNotAcceptable:
		c = code.Unsupported
	case http.StatusRequestTimeout:
		c = code.Timeout
	}
	detail := e.Detail
	if e.Status >= 500 {
		c, detail = code.Internal, internal().Message
	}
	doc := control.NewProblem(code.New(c, "%s", detail), "")
	doc.Status, doc.Title = e.Status, http.StatusText(e.Status)
	if e.Status < 500 {
		for _, d := range e.Errors[:min(len(e.Errors), 100)] {
			doc.Errors = append(doc.Errors, control.Problem{Path: strings.TrimPrefix(d.Location, "body."), Message: d.Message})
		}
	}
	return doc
}

// writeProblem sends an error response for a request that does not reach the library.
func writeProblem(w http.ResponseWriter, doc *control.ProblemDocument) {
	b, err := json.Marshal(doc)
	if err != nil {
		w.WriteHeader(http.StatusInternalServerError)
		return
	}
	setHeaders(w.Header(), doc)
	w.Header().Set("Content-Type", control.ProblemType)
	w.WriteHeader(doc.Status)
	_, _ = w.Write(b) // fails only if the caller has disconnected
}
