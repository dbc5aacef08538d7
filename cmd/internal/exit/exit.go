// SPDX-License-Identifier: Apache-2.0

// Package exit maps an error to an exit code and a report: what failed, the effect on the data, and
// a remedy. It uses error codes and classes, never the message text.
package exit

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"syscall"

	"margay.dev/wire/code"
)

// The exit codes, stable for scripts and documented in the command line's help.
const (
	Done        = 0 // it happened
	Unknown     = 1 // it may have happened, or margay itself is at fault
	Usage       = 2 // the command line, the environment or a context file is wrong; nothing was tried
	Unreachable = 3 // no response within the timeout
	Refused     = 4 // refused, so certainly not done
	NotThere    = 5 // the named resource does not exist
	ErrorReply  = 6 // a call's worker replied with an error
)

// StatusError is the exit status of a user's command, which margay passes on as its own, without a report.
type StatusError int

func (s StatusError) Error() string { return fmt.Sprintf("exit status %d", int(s)) }

// Effect is what a command does to data. The same error is harmless for a reader, but may leave a
// writer's outcome unknown.
type Effect uint8

// The effects.
const (
	Reads Effect = iota
	Writes
	Deletes // like Writes, but with other advice if its object is missing
)

// Error is an error together with the parts of its report that only the place of the failure knows.
// Empty parts are filled from the code and class of Err.
type Error struct {
	Err  error
	Code int    // 0: from Err
	Data string // the effect on the data
	Do   string // the remedy
	// DoIfDeleting, if set, replaces Do for a command that deletes. It does not advise creating anything.
	DoIfDeleting string
	// Details go into a report that is an object, for a program to act on.
	Details any
}

func (f *Error) Error() string { return f.Err.Error() }
func (f *Error) Unwrap() error { return f.Err }

// Misuse is a fault of the command line, found before anything was tried.
func Misuse(format string, args ...any) error {
	return &Error{Err: fmt.Errorf(format, args...), Code: Usage}
}

// NoAnswer marks an error as a failure to reach a server. An error that the server returned, such
// as a refused token, keeps its own meaning.
func NoAnswer(err error, where string) error {
	return NoAnswerWithAdvice(err, where, "check that the server is running and can be reached from here")
}

// NoAnswerWithAdvice is like [NoAnswer] for a caller that knows which kind of server is missing.
func NoAnswerWithAdvice(err error, where, do string) error {
	if err == nil {
		return nil
	}
	if gotResponse(err) {
		return err
	}
	if distrusted(err) {
		do = remedy(err, code.Unavailable)
	}
	if limitRefusal(err) != nil {
		do = "the server is running, but is at a limit; try again later, or ask its operator to see `margay status`"
	}
	return &Error{
		Err:  &unreachable{where, err},
		Code: Unreachable,
		Data: "nothing was sent",
		Do:   do,
	}
}

// unreachable reports only the innermost cause, because retries and layers repeat it in the wrapped
// text.
type unreachable struct {
	where string
	err   error
}

func (u *unreachable) Error() string { return "cannot reach " + u.where + ": " + root(u.err) }
func (u *unreachable) Unwrap() error { return u.err }

// distrusted reports whether a server's certificate was refused, though perhaps only that of one of several.
func distrusted(err error) bool {
	return errors.As(err, new(x509.UnknownAuthorityError)) ||
		errors.As(err, new(x509.CertificateInvalidError)) ||
		errors.As(err, new(x509.HostnameError))
}

func root(err error) string {
	if distrusted(err) { // the innermost cause would be that of another address
		return what(err)
	}
	if refusal := limitRefusal(err); refusal != nil {
		return refusal.Message
	}
	if dns, ok := errors.AsType[*net.DNSError](err); ok { // retries end with a timeout, which would hide it
		return "the name " + dns.Name + " does not resolve: " + dns.Err
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return "no response in time"
	}
	if known, ok := errors.AsType[*code.Error](err); ok && known.Message != "" {
		return known.Message
	}
	return err.Error()
}

// limitRefusal returns the error with which a server at a limit has refused an attempt, or nil. The client
// retries those, and wraps the last one in its timeout.
func limitRefusal(err error) *code.Error {
	var causes []error
	switch e := err.(type) { //nolint:errorlint // it visits each level itself
	case interface{ Unwrap() []error }:
		causes = e.Unwrap()
	case interface{ Unwrap() error }:
		causes = []error{e.Unwrap()}
	}
	if e, ok := err.(*code.Error); ok && (e.Code == code.TooMany || e.Code == code.Overloaded) { //nolint:errorlint // as above
		return e
	}
	for _, cause := range causes {
		if refusal := limitRefusal(cause); refusal != nil {
			return refusal
		}
	}
	return nil
}

func gotResponse(err error) bool {
	var known *code.Error
	if !errors.As(err, &known) {
		return false
	}
	switch known.Code {
	case code.Unavailable, code.Timeout, code.Cancelled, code.Closed, code.Internal, code.ShuttingDown:
		return false
	default:
		return true
	}
}

// Report is an error prepared for a person or a script.
type Report struct {
	Exit  int    `json:"exit"`
	Code  string `json:"code"`
	Class string `json:"class"`
	What  string `json:"error"`
	Data  string `json:"data,omitempty"`
	Do    string `json:"do,omitempty"`

	Details any `json:"details,omitempty"`
	// Coded is the part of What that is the message of a coded error, as from a server. It may be empty.
	Coded string `json:"-"`
}

// Describe makes the report of err for a command with the given effect.
func Describe(err error, effect Effect) Report {
	r := Report{Exit: CodeOf(err, effect), What: what(err)}
	c, class := classify(err)
	r.Code, r.Class = c.Error(), class.String()
	if f, ok := errors.AsType[*Error](err); ok {
		r.Data, r.Do, r.Details = f.Data, f.Do, f.Details
		if effect == Deletes && f.DoIfDeleting != "" {
			r.Do = f.DoIfDeleting
		}
	}
	if coded, ok := errors.AsType[*code.Error](err); ok {
		r.Coded = coded.Message
	}
	if r.Exit == Usage {
		r.Code, r.Class = "usage", code.ClassFatal.String()
	}
	if r.Data == "" && errors.Is(err, code.FormatRising) {
		r.Data = "the format version will rise; nothing else was changed"
	}
	if r.Data == "" {
		r.Data = meaning(r.Exit, class, effect)
	}
	if r.Do == "" && r.Exit != Usage {
		r.Do = remedy(err, c)
	}
	return r
}

// remedy returns the code's remedy, unless that suits only programs or another cause.
func remedy(err error, c code.Code) string {
	if _, foreign := errors.AsType[x509.UnknownAuthorityError](err); foreign {
		return "check the address, and that the context or --ca has this server's CA, which `margay ca finish` may have replaced; " +
			"a node that has started without its volume is another cluster, so mount that and restart it"
	}
	if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); untrusted || distrusted(err) {
		return "check the address, and that the context or --ca has this server's CA; renew its certificate if that has expired"
	}
	if c == code.Internal && isLocalFileError(err) {
		return "check the file or device that the error names, and the free space of its disk"
	}
	if errors.Is(err, code.UnscopedName) { // the code's own remedy speaks of tenants
		return "check the name, with the command that the error names"
	}
	switch c {
	case code.Timeout:
		return "allow more time with --timeout; if that does not help, see `margay status` and the servers' logs"
	case code.OutcomeUnknown:
		return "check whether it was applied, and repeat it if not"
	case code.Unauthenticated:
		return "use a valid API key in the context, or a fresh --token; an operator creates a key with `margay key create`"
	default:
		if known, ok := errors.AsType[*code.Error](err); ok {
			return known.Remedy()
		}
		return c.Remedy()
	}
}

// isLocalFileError reports whether this process failed to use a file, such as its standard output.
func isLocalFileError(err error) bool {
	return errors.As(err, new(*fs.PathError)) && !errors.As(err, new(*code.Error))
}

// what returns the error's text without the remedies of coded errors. A report has a field for that.
func what(err error) string {
	return code.New(0, "%w", err).Message // no cause has code 0, so each keeps its own
}

// CodeOf is the one place where an error becomes an exit code.
func CodeOf(err error, effect Effect) int {
	if err == nil {
		return Done
	}
	var f *Error
	if errors.As(err, &f) && f.Code != 0 {
		return f.Code
	}
	c, class := classify(err)
	switch c {
	case code.NotFound, code.Deleted:
		return NotThere
	case code.Unavailable:
		return Unreachable
	case code.Timeout:
		// The outcome is not in doubt for a reader, or for a writer whose request was certainly not
		// applied. The server just did not respond in time.
		if effect == Reads || class == code.ClassRefused {
			return Unreachable
		}
	default: // the class is enough
	}
	if class == code.ClassRefused || class == code.ClassFatal {
		return Refused
	}
	return Unknown
}

// classify returns the code and class of any error, including local ones.
func classify(err error) (code.Code, code.Class) {
	var known *code.Error
	var dial *net.OpError
	var timeout interface{ Timeout() bool }
	var bare code.Code
	var f *Error
	switch {
	case errors.As(err, &known):
		return known.Code, known.Class
	case errors.As(err, &bare):
		return bare, bare.Class()
	case errors.As(err, &f) && f.Code == Refused:
		return code.BadRequest, code.ClassFatal
	case errors.As(err, &f) && f.Code == NotThere, errors.Is(err, fs.ErrNotExist):
		return code.NotFound, code.ClassFatal
	case errors.Is(err, fs.ErrPermission):
		return code.PermissionDenied, code.ClassFatal
	case errors.As(err, &dial) && dial.Op == "dial":
		return code.Unavailable, code.ClassRefused // never connected, so certainly not applied
	case errors.Is(err, context.Canceled):
		return code.Cancelled, code.ClassUnknown
	case errors.As(err, &timeout) && timeout.Timeout():
		return code.Timeout, code.ClassUnknown
	}
	return code.Internal, code.ClassUnknown
}

func meaning(exit int, class code.Class, effect Effect) string {
	switch {
	case exit == Usage:
		return "no request was made"
	case effect == Reads:
		return "nothing was changed"
	case class == code.ClassUnknown:
		return "unknown: it may or may not have been applied; check before retrying"
	}
	return "the request was not applied; nothing was changed"
}
