// SPDX-License-Identifier: Apache-2.0

package code

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
)

// Error is the error carried by a frame or a REST response.
type Error struct {
	// Code is the stable kind of the error. Test for it with [errors.Is].
	Code Code
	// Class tells whether the request may have been applied, and whether a retry can help.
	Class Class
	// Message describes the error for people. Programs should use Code, Class and Details.
	Message string
	// RetryAfter is how long to wait before trying again; zero when the node does not know.
	RetryAfter time.Duration
	// Address and Generation identify the leader, for NotLeader. They are zero if it is unknown.
	Address    string
	Generation uint64
	// Details has the numbers that belong to the code, such as the limit that was exceeded.
	Details Details

	cause error
	log   string // name of the log that the error concerns, or ""; it stays in this process
}

// New makes an error of code c with its default class. The format may wrap a cause with %w; the
// cause stays in this process, only its text travels. The message omits the remedy of an [Error]
// among the arguments, and its code too if that is c.
func New(c Code, format string, args ...any) *Error {
	err := fmt.Errorf(format, args...)
	message := err.Error()
	for _, arg := range args {
		if cause, ok := arg.(error); ok {
			message = shorten(message, cause, c)
		}
	}
	e := &Error{Code: c, Class: c.Class(), Message: message, cause: errors.Unwrap(err)}
	if inner, ok := e.cause.(*Error); ok && inner != nil { //nolint:errorlint // a deeper cause may concern another log
		e.log = inner.log
	}
	return e
}

// shorten removes from message the remedy of each Error in cause, and its code if that is outer.
func shorten(message string, cause error, outer Code) string {
	switch e := cause.(type) { //nolint:errorlint // this walks the tree of causes
	case *Error:
		switch {
		case e == nil:
		case e.Message == "":
			return strings.Replace(message, e.Error(), e.Code.Error(), 1)
		case e.Code == outer:
			return strings.Replace(message, e.Error(), e.Message, 1)
		default:
			return strings.Replace(message, e.Error(), e.Code.Error()+": "+e.Message, 1)
		}
	case interface{ Unwrap() error }:
		return shorten(message, e.Unwrap(), outer)
	case interface{ Unwrap() []error }:
		for _, one := range e.Unwrap() {
			message = shorten(message, one, outer)
		}
	}
	return message
}

// Error returns "name: log: message (remedy)". It omits a log that the message names, and a remedy
// that would add nothing to the message.
func (e *Error) Error() string {
	text := e.Code.Error()
	if e.log != "" && !namesLog(e.Message, e.log) {
		text += ": " + e.log
	}
	if e.Message != "" {
		text += ": " + e.Message
	}
	switch e.Code {
	case BadRequest, Cancelled, Closed, Conflict: // only the message can give specific advice
		return text
	default:
		return text + " (" + e.Remedy() + ")"
	}
}

// namesLog reports whether the last part of the log's name is a word of the message.
func namesLog(message, log string) bool {
	words := strings.FieldsFunc(message, func(r rune) bool { return strings.ContainsRune(` /:;,"`, r) })
	return slices.Contains(words, log[strings.LastIndex(log, "/")+1:])
}

// InLog returns a copy of e whose text names the log. Message stays as it is, for reports that name
// the log themselves. If e is nil or has a log, InLog returns e.
func (e *Error) InLog(name string) *Error {
	if e == nil || e.log != "" || name == "" {
		return e
	}
	named := *e
	named.log = name
	return &named
}

// Remedy is like [Code.Remedy], but takes the details into account.
func (e *Error) Remedy() string {
	if e.Code == NotFound && e.Details.Set.Has(DetailIndex) { // it concerns one record of a log
		return "check the key, the group or the ticket"
	}
	return e.Code.Remedy()
}

// Is makes errors.Is(err, code.NotFound) true for any error of that code, and likewise for a [Subcode].
func (e *Error) Is(target error) bool {
	if s, ok := target.(Subcode); ok {
		return e.hasSubcode(s)
	}
	c, ok := target.(Code)
	return ok && c == e.Code
}

// Unwrap returns the local cause, or nil if the error was received from a peer.
func (e *Error) Unwrap() error { return e.cause }

// With adds one detail and returns e.
func (e *Error) With(d Detail, v uint64) *Error {
	e.Details.Put(d, v)
	return e
}

// Retry sets the delay before the next attempt and returns e.
func (e *Error) Retry(after time.Duration) *Error {
	e.RetryAfter = after
	return e
}

// At sets the leader's address and generation and returns e.
func (e *Error) At(address string, generation uint64) *Error {
	e.Address, e.Generation = address, generation
	return e
}

// WithClass overrides the code's default class and returns e.
func (e *Error) WithClass(c Class) *Error {
	e.Class = c
	return e
}

// From converts any error to an *Error for the wire. If err is or wraps an *Error, From returns
// that. A bare Code gets its default class. A cancelled context becomes Cancelled, an expired
// deadline Timeout, and anything else Internal. From(nil) is a nil *Error: do not return it as an
// error.
func From(err error) *Error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	c := Internal
	if own, ok := errors.AsType[Code](err); ok {
		c = own
	} else if errors.Is(err, context.Canceled) {
		c = Cancelled
	} else if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) {
		c = Timeout
	}
	return &Error{Code: c, Class: c.Class(), Message: err.Error(), cause: err}
}
