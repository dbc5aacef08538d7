// SPDX-License-Identifier: Apache-2.0

package control

import (
	"net/http"
	"strings"
	"time"

	"margay.dev/wire/code"
)

// ProblemType is the media type of an error response.
const ProblemType = "application/problem+json"

// ProblemDocument is the body of every error response, as defined by RFC 9457. It has a stable
// error code instead of the optional type member.
type ProblemDocument struct {
	Title      string    `json:"title" doc:"The status in words"`
	Status     int       `json:"status" doc:"The HTTP status"`
	Code       string    `json:"code" doc:"Stable name of the error" example:"not_found"`
	Subcode    string    `json:"subcode,omitempty" doc:"Stable name of the cause, if programs must tell it from others of the same code"`
	Class      string    `json:"class" doc:"refused: not applied, may succeed later; fatal: not applied, fails again unchanged; unknown: may have been applied"`
	Detail     string    `json:"detail" doc:"What happened"`
	Remedy     string    `json:"remedy" doc:"What to do"`
	RequestID  string    `json:"request_id" doc:"Names the request in the server's log"`
	RetryAfter *Duration `json:"retry_after,omitempty" doc:"How long to wait before trying again"`
	Errors     []Problem `json:"errors,omitempty" doc:"The validation errors of the request"`
	Fenced     bool      `json:"fenced,omitempty" doc:"No attempt of this numbered write is stored, and no earlier one will be"`
}

// NewProblem converts an error to a document, with the HTTP status for its code.
func NewProblem(e *code.Error, requestID string, details ...Problem) *ProblemDocument {
	status := HTTPStatus(e.Code)
	p := &ProblemDocument{
		Title: http.StatusText(status), Status: status,
		Code: e.Code.Error(), Subcode: e.Details.Subcode.Error(), Class: e.Class.String(),
		Detail: e.Message, Remedy: e.Remedy(), RequestID: requestID, Errors: details,
	}
	if e.RetryAfter > 0 {
		d := Duration(e.RetryAfter)
		p.RetryAfter = &d
	}
	return p
}

// Err converts the document to an error. An unknown code from a newer server keeps its class.
func (p *ProblemDocument) Err() *code.Error {
	c := codeOfStatus(p.Status)
	for _, known := range code.All() {
		if known.Error() == p.Code {
			c = known
		}
	}
	var msg strings.Builder
	msg.WriteString(p.Detail)
	for i, d := range p.Errors {
		if i == 0 && msg.Len() > 0 {
			msg.WriteString(": ")
		} else if i > 0 {
			msg.WriteString("; ")
		}
		msg.WriteString(d.String())
	}
	if p.RequestID != "" {
		msg.WriteString(" [request " + p.RequestID + "]")
	}
	e := code.New(c, "%s", msg.String()).WithSubcode(code.SubcodeNamed(p.Subcode))
	for _, class := range []code.Class{code.ClassRefused, code.ClassFatal, code.ClassUnknown} {
		if class.String() == p.Class {
			e.Class = class
		}
	}
	if p.RetryAfter != nil {
		e.RetryAfter = time.Duration(*p.RetryAfter)
	}
	return e
}

// HTTPStatus returns the HTTP status for an error code.
func HTTPStatus(c code.Code) int {
	switch c {
	case code.BadRequest, code.CorruptBatch, code.OutOfRange, code.OutOfOrder:
		return http.StatusBadRequest
	case code.Unsupported:
		return http.StatusNotImplemented
	case code.Unauthenticated:
		return http.StatusUnauthorized
	case code.PermissionDenied:
		return http.StatusForbidden
	case code.NotFound:
		return http.StatusNotFound
	case code.AlreadyExists, code.Conflict:
		return http.StatusConflict
	case code.Deleted:
		return http.StatusGone
	case code.TooLarge:
		return http.StatusRequestEntityTooLarge
	case code.Overloaded, code.TooMany:
		return http.StatusTooManyRequests
	case code.NotLeader, code.Opening, code.Unavailable, code.ShuttingDown, code.ReadOnly:
		return http.StatusServiceUnavailable
	case code.StorageFull:
		return http.StatusInsufficientStorage
	case code.Timeout:
		return http.StatusGatewayTimeout
	default: // codes that the REST API does not return
		return http.StatusInternalServerError
	}
}

// codeOfStatus chooses a code for a response that has none, such as one from a proxy.
func codeOfStatus(status int) code.Code {
	switch status {
	case http.StatusUnauthorized:
		return code.Unauthenticated
	case http.StatusForbidden:
		return code.PermissionDenied
	case http.StatusNotFound, http.StatusGone:
		return code.NotFound
	case http.StatusConflict, http.StatusPreconditionFailed:
		return code.Conflict
	case http.StatusRequestEntityTooLarge:
		return code.TooLarge
	case http.StatusTooManyRequests:
		return code.Overloaded
	case http.StatusMethodNotAllowed, http.StatusUnsupportedMediaType, http.StatusNotAcceptable, http.StatusNotImplemented:
		return code.Unsupported
	case http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return code.Unavailable
	}
	if status >= 400 && status < 500 {
		return code.BadRequest
	}
	return code.Internal
}

// TimeHeader is in every response of a gateway. It has the gateway's time in Unix milliseconds, by which clients
// date their requests. They also know a gateway by it, and so tell a missing resource from a missing route.
const TimeHeader = "Margay-Time"

// FeaturesPath is the route that lists a gateway's features.
const FeaturesPath = "/v1/features"
