// SPDX-License-Identifier: Apache-2.0

// Package work runs a command for one message and maps its exit status to an outcome. The command
// gets the value on standard input and the metadata in its environment. Stopping a command stops
// all its descendants. [Command.Wrap] runs a command that has no message.
package work

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"margay.dev/internal/keeper"
)

// RejectStatus is the exit status with which a command rejects an invalid message, so that it is
// not retried. It is EX_DATAERR of sysexits.h.
const RejectStatus = 65

// PostponeStatus is the exit status with which a command postpones its message, if
// [Command.Postpones] is set. It is EX_TEMPFAIL of sysexits.h.
const PostponeStatus = 75

// DefaultGrace is the default time between SIGTERM and SIGKILL.
const DefaultGrace = 5 * time.Second

const (
	// stderrTail is how many trailing bytes of standard error are kept for a reason or an error reply.
	stderrTail = 8 << 10
	maxReason  = 200
	// signalSpread is how much later than a command its keeper may get a supervisor's signal.
	signalSpread = 250 * time.Millisecond
	// terminatedStatus is a shell's status for a command that SIGTERM has killed.
	terminatedStatus = 128 + int(syscall.SIGTERM)
)

// Outcome is how a command's message is to be settled.
type Outcome uint8

// The outcomes.
const (
	Done      Outcome = iota // exit status 0, without a signal from Run or a supervisor: ack the message
	Retry                    // any other failure: retry the message
	Rejected                 // RejectStatus: make it a dead letter at once
	Stopped                  // the command was interrupted before it finished
	Postponed                // PostponeStatus: redeliver it later without counting an attempt
	Errored                  // a status of [Command.Errors]: reply with an error
)

// Command is the program that runs for each message. It is safe for concurrent use.
type Command struct {
	Argv   []string // the first is a path or a name in PATH
	Env    []string
	Stdout io.Writer
	Stderr io.Writer
	Within time.Duration // a longer run is stopped and retried; 0 for no limit
	Grace  time.Duration // 0 for DefaultGrace
	Keeper string        // see [keeper.Command]
	// Postpones enables [PostponeStatus]. Without it, that status is a failure like any other.
	Postpones bool
	// Capture, unless 0, puts the standard output in the result instead of Stdout. A command that succeeds
	// with more than this many bytes is rejected.
	Capture int
	// Errors has the statuses that reply with an error. They lose their usual meaning.
	Errors ErrorStatuses
	// Stopping, unless nil, is closed once this process has been told to stop.
	Stopping <-chan struct{}

	keepers keeper.Pool
}

// Close ends the keepers that [Command.Run] has left for later runs. Call it after the last run.
func (c *Command) Close() { c.keepers.Close() }

// Result describes how a command ended.
type Result struct {
	Outcome Outcome
	Status  int    // exit status, or -1 if the command did not exit normally
	Reason  string // for people: how it ended, and the last line of its standard error
	Ran     time.Duration
	Output  []byte // with [Command.Capture]
	// ErrorType and ErrorMessage are set with Errored. An empty type means the default.
	ErrorType, ErrorMessage string
	// ClosedPipe is set if the command wrote to a standard error that has no reader, or failed while its
	// standard output had none. Later commands would fare no better.
	ClosedPipe bool
}

// Check returns an error if the program does not exist, so that a misspelled name does not use up
// attempts.
func (c *Command) Check() error {
	_, err := exec.LookPath(c.Argv[0])
	return err
}

func (c *Command) grace() time.Duration { return cmp.Or(c.Grace, DefaultGrace) }

// Run runs the command with the value on standard input, and without a terminal. If ctx ends first, all its
// processes get SIGTERM, and SIGKILL after the grace period. It has then not succeeded, whatever its exit
// status. Nor has it if a supervisor sends SIGTERM to every process. Run returns an error only if the command
// cannot be started.
func (c *Command) Run(ctx context.Context, value []byte, env []string) (Result, error) {
	if ctx.Err() != nil {
		return Result{Outcome: Stopped, Status: -1, Reason: "the command was not started"}, nil
	}
	stderr, passed := &tail{}, &relay{w: c.Stderr}
	stdout, output := c.Stdout, &head{limit: c.Capture}
	if c.Capture > 0 {
		stdout = output
	}
	p, err := keeper.Start(keeper.Command{
		Keeper: c.Keeper, Pool: &c.keepers, Argv: c.Argv, Env: append(append([]string{}, c.Env...), env...),
		Stdin: bytes.NewReader(value), Stdout: stdout, Stderr: io.MultiWriter(passed, stderr), WaitDelay: c.grace(),
	})
	if err != nil {
		return Result{}, err
	}
	began := time.Now()
	run, cancel := ctx, context.CancelFunc(func() {})
	if c.Within > 0 {
		run, cancel = context.WithTimeout(ctx, c.Within)
	}
	defer cancel()
	signalled := false
	select {
	case <-p.Exited():
	case <-run.Done():
		signalled = true
	}
	interrupted := !signalled && c.interruptedBySupervisor(p, time.Since(began))
	// A shell that a signal has killed leaves its current program, which must not keep working during the retry.
	if run.Err() != nil || interrupted || p.Status().Signaled() {
		c.terminate(run, p, nil)
	} else {
		p.Release()
	}
	status := p.Status()
	r := Result{Status: status.Code(), Ran: time.Since(began), Output: output.b}
	if status.Signaled() {
		r.Status = -1
	}
	r.ClosedPipe = passed.closed || (r.Status != 0 && hasNoReader(stdout))
	_, isError := c.Errors[r.Status]
	succeeded := r.Status == 0 && !signalled && !interrupted // many programs abandon their work at SIGTERM, and exit with 0
	switch {
	case succeeded && output.size > c.Capture:
		r.Outcome, r.Reason = Rejected, fmt.Sprintf("the reply of %d bytes exceeds the limit of %d", output.size, c.Capture)
		return r, nil
	case succeeded:
		return r, nil
	case ctx.Err() != nil, interrupted:
		r.Outcome, r.Reason = Stopped, "the command was interrupted"
		return r, nil
	case run.Err() != nil:
		r.Outcome, r.Reason = Retry, fmt.Sprintf("the command did not finish within %v", c.Within)
	case isError:
		r.Outcome, r.Reason = Errored, status.String()
		r.ErrorType, r.ErrorMessage = c.Errors.reply(r.Status, stderr.last())
	case r.Status == PostponeStatus && c.Postpones:
		r.Outcome, r.Reason = Postponed, status.String()
	case r.Status == RejectStatus:
		r.Outcome, r.Reason = Rejected, status.String()
	default:
		r.Outcome, r.Reason = Retry, status.String()
	}
	if last := stderr.last(); last != "" {
		r.Reason += ": " + strings.ToValidUTF8(last[:min(len(last), maxReason)], "") // without half a character
	}
	return r, nil
}

// interruptedBySupervisor reports whether a command that has exited has had SIGTERM from a supervisor.
//
// The supervisor signals one process after another, so the command may exit before its keeper has the signal. If
// there is a sign of a shutdown, the result waits for that. Without one, a wait would slow every job down, so it
// takes at most a hundredth of the command's time.
func (c *Command) interruptedBySupervisor(p *keeper.Process, ran time.Duration) bool {
	if p.TerminatedByOthers(min(ran/100, signalSpread).Truncate(time.Millisecond)) {
		return true
	}
	select {
	case <-c.Stopping:
		return p.TerminatedByOthers(signalSpread)
	default:
		return p.Status().Code() == terminatedStatus && p.TerminatedByOthers(signalSpread)
	}
}

// Found returns false if an error of [Command.Run] means that the program does not exist or is not
// executable. Every later message would then fail too.
func Found(err error) bool {
	lasting := []error{
		exec.ErrNotFound, syscall.ENOENT, syscall.ENOTDIR, syscall.ELOOP, // it does not exist
		syscall.EACCES, syscall.EPERM, syscall.EISDIR, syscall.ENOEXEC, // it is not executable
	}
	return !slices.ContainsFunc(lasting, func(cause error) bool { return errors.Is(err, cause) })
}

// relay passes writes on, and discards them if w is a closed pipe, so that the command can finish.
type relay struct {
	w      io.Writer
	closed bool
}

func (r *relay) Write(p []byte) (int, error) {
	n, err := r.w.Write(p)
	if errors.Is(err, syscall.EPIPE) {
		r.closed = true
		return len(p), nil
	}
	return n, err
}

// head keeps the first bytes written to it, and counts all.
type head struct {
	b           []byte
	limit, size int
}

func (h *head) Write(p []byte) (int, error) {
	h.b = append(h.b, p[:min(len(p), h.limit-len(h.b))]...)
	h.size += len(p)
	return len(p), nil
}

// tail keeps the last bytes written to it.
type tail struct{ b []byte }

func (t *tail) Write(p []byte) (int, error) {
	t.b = append(t.b, p[max(0, len(p)-stderrTail):]...)
	if over := len(t.b) - stderrTail; over > 0 {
		t.b = append(t.b[:0], t.b[over:]...)
	}
	return len(p), nil
}

// last returns the last non-empty line.
func (t *tail) last() string {
	line := strings.TrimSpace(strings.ToValidUTF8(string(t.b), "\ufffd"))
	if i := strings.LastIndexAny(line, "\r\n"); i >= 0 {
		line = line[i+1:]
	}
	return line
}

// Shared wraps w so that several commands can write to it concurrently. A file needs no wrapper.
func Shared(w io.Writer) io.Writer {
	return &shared{w: w}
}

type shared struct {
	mu sync.Mutex
	w  io.Writer
}

func (s *shared) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.w.Write(p)
}
