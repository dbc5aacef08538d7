// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"time"
)

type verdict string

const (
	caught      verdict = "caught"
	hung        verdict = "caught: it hangs"
	survived    verdict = "SURVIVED"
	timedOut    verdict = "TIMED OUT"
	interrupted verdict = "INTERRUPTED"
	stale       verdict = "STALE"
	broken      verdict = "DOES NOT COMPILE"
	odd         verdict = "RED FOR ANOTHER REASON"
)

// passes reports whether the verdict shows that the catcher protects the rule.
func (v verdict) passes() bool { return v == caught || v == hung }

// hangFactor is how many times the unmutated catcher must fit into the timeout for a declared hang to
// count. With a smaller margin, a busy machine could cause the timeout.
const hangFactor = 20

var (
	errCompile     = errors.New("does not compile")
	errTimeout     = errors.New("does not end in time")
	errInterrupted = errors.New("interrupted")
)

// outcome is how a catcher's build or run ended.
type outcome struct {
	out     string // standard output and standard error
	err     error
	took    time.Duration // duration of the run
	timeout time.Duration // time that the run was allowed
}

// judge returns a mutation's result, given its catcher's outcomes without and with the mutation.
func judge(m *mutation, base, got outcome) result {
	r := result{name: m.name, by: m.caught.String()}
	var cause string
	switch {
	case got.err == nil:
		r.verdict, cause = survived, "the catcher passed"
	case errors.Is(got.err, errInterrupted):
		r.verdict, cause = interrupted, "the run was cancelled"
	case errors.Is(got.err, errCompile):
		r.verdict, cause = broken, got.err.Error()
	case errors.Is(got.err, errTimeout):
		r.verdict, cause = judgeTimeout(m, base.took, got.timeout)
	case m.caught.failed(got):
		r.verdict = caught
	default:
		r.verdict, cause = odd, "the catcher reported no failure: "+got.err.Error()
	}
	if !r.verdict.passes() {
		r.detail = m.why + "\n" + cause + "\n" + tail(got.out)
	}
	return r
}

// judgeTimeout distinguishes an expected hang from a slow test or machine. usual is the catcher's duration
// without the mutation.
func judgeTimeout(m *mutation, usual, timeout time.Duration) (v verdict, cause string) {
	cause = fmt.Sprintf("the catcher exceeded %v, and takes %v without the mutation", timeout, usual.Round(time.Millisecond))
	switch {
	case m.hangs == "":
		return timedOut, cause + ": make it fail by itself, raise -timeout, or give the mutation a reason in hangs"
	case usual*hangFactor > timeout:
		return timedOut, fmt.Sprintf("%s: a hang counts only if -timeout is at least %d times that", cause, hangFactor)
	default:
		return hung, ""
	}
}

var (
	// violations matches the last line of the simulator's summary, unless its count is zero.
	violations = regexp.MustCompile(`(?m)^[1-9]\d* seeds violate a guarantee$`)
	// crash matches the runtime's report. Text that a test logs is indented.
	crash = regexp.MustCompile(`(?m)^(panic|fatal error): `)
	// exhaustion matches a crash that the machine's limits may have caused.
	exhaustion = regexp.MustCompile(`(?m)^fatal error: .*(out of memory|cannot allocate memory|newosproc)`)
)

// failed reports whether the catcher itself reported a failure, or crashed after it had started. A
// program that could not start, was killed or ran out of memory shows nothing about the mutation.
func (c catcher) failed(got outcome) bool {
	exit, ok := errors.AsType[*exec.ExitError](got.err)
	if !ok || !exit.Exited() || exhaustion.MatchString(got.out) {
		return false
	}
	if c.seeds > 0 {
		return violations.MatchString(got.out) || crash.MatchString(got.out)
	}
	// A crash outside the test's goroutine prints no result.
	started := strings.Contains(got.out, "=== RUN   "+c.test+"\n")
	return strings.Contains(got.out, "--- FAIL: "+c.test+" ") || (started && crash.MatchString(got.out))
}
