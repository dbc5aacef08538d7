// SPDX-License-Identifier: Apache-2.0

// Package process runs margay processes for tests, in temporary directories. It can kill, freeze,
// stop and limit them, and ends them when the test ends.
package process

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"margay.dev/internal/ports"
	"margay.dev/wire/control"
	"margay.dev/wire/session/sessiontest"
)

// patience is the deadline for events that must happen. Reaching it fails the test.
const patience = 60 * time.Second

// Config configures a node. The zero value uses a temporary directory and free ports.
type Config struct {
	Binary string // path of margay; by default it is built from the workspace

	Data string   // data directory; by default a temporary one
	Args []string // more arguments of `margay serve`
	Env  []string // more environment, as KEY=value
	// Wrap is a prefix for the node's command line, such as [Ulimit] or `strace -D`. The node must
	// remain the direct child, so that it receives signals.
	Wrap []string
}

// Ulimit returns a Config.Wrap that runs the node under the shell's ulimit.
func Ulimit(flag string, value int) []string {
	return []string{"/bin/sh", "-c", fmt.Sprintf(`ulimit %s %d && exec "$0" "$@"`, flag, value)}
}

// Process is a node in a child process. It can be restarted on the same directory and ports. It is
// not safe for concurrent use.
type Process struct {
	t            testing.TB
	cfg          Config
	binary       string
	home         string
	listen, http string
	log          *log
	run          *execution      // the newest; nil before the first
	control      *control.Client // created on first use
}

// Exit describes how a process ended.
type Exit struct {
	Code   int // -1 when a signal ended it
	Signal syscall.Signal
	Stderr string // output of this run only
}

// New prepares a node without starting it.
func New(t testing.TB, cfg Config) *Process {
	t.Helper()
	home := t.TempDir()
	binary := cfg.Binary
	if binary == "" {
		binary = Binary(t)
	}
	p := &Process{t: t, cfg: cfg, binary: binary, home: home, log: &log{}}
	if p.cfg.Data == "" {
		p.cfg.Data = filepath.Join(home, "data")
	}
	free, err := ports.Free(2)
	if err != nil {
		t.Fatal(err)
	}
	p.listen, p.http = ports.Address(free[0]), ports.Address(free[1])
	t.Cleanup(p.end)
	return p
}

// Start runs a node until the test ends, and returns once it is ready.
func Start(t testing.TB, cfg Config) *Process {
	t.Helper()
	p := New(t, cfg)
	p.Start()
	return p
}

// end kills the node and prints its log if the test failed. An unexpected exit fails the test.
func (p *Process) end() {
	p.t.Helper()
	if r := p.run; r != nil {
		select {
		case <-r.Exited():
			if !r.expected {
				p.t.Errorf("the node exited unexpectedly: %s", r.exit())
			}
		default:
			r.signal(syscall.SIGKILL)
			<-r.Exited()
		}
	}
	text := p.log.String()
	for _, broken := range []string{"WARNING: DATA RACE", "panic: ", "fatal error: ", "SIGSEGV"} {
		if strings.Contains(text, broken) {
			p.t.Errorf("the node's log shows %q", broken)
		}
	}
	if p.t.Failed() {
		p.t.Logf("log of the node on %s:\n%s", p.cfg.Data, tail(text, 64<<10))
	}
}

func tail(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return "..." + s[len(s)-n:]
}

func (e Exit) String() string {
	if e.Code < 0 {
		return "ended by " + e.Signal.String()
	}
	return "exit code " + strconv.Itoa(e.Code)
}

// Data returns the data directory.
func (p *Process) Data() string { return p.cfg.Data }

// Address returns the broker's host:port.
func (p *Process) Address() string { return p.listen }

// HTTP returns the base URL of the control plane, probes and metrics.
func (p *Process) HTTP() string { return "http://" + p.http }

// Log returns the standard error output of all runs.
func (p *Process) Log() string { return p.log.String() }

// PID returns the process id of the latest run.
func (p *Process) PID() int { return p.run.PID() }

// ContextFile returns the path of the node's context file.
func (p *Process) ContextFile() string { return filepath.Join(p.cfg.Data, "context.yaml") }

// URL returns the broker's client address for the transport under test.
func (p *Process) URL() string { return sessiontest.URL(p.listen) }

// Context returns the node's addresses and API key for the transport under test. The node must have
// been ready at least once.
func (p *Process) Context() control.Context {
	p.t.Helper()
	c, err := control.LoadContext(p.ContextFile())
	if err != nil {
		p.t.Fatalf("the node's context: %v", err)
	}
	c.Addresses = []string{p.URL()}
	return *c
}

// Result holds a command's output and exit code.
type Result struct {
	Code           int
	Stdout, Stderr string
}

// Command runs a margay command with the node's context and waits for it to exit.
func (p *Process) Command(stdin io.Reader, args ...string) Result {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), patience)
	defer cancel()
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, p.binary, args...)
	cmd.Env = append(p.environment(), "MARGAY_CONTEXT="+p.ContextFile(), "MARGAY_ADDRESS="+p.URL())
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = stdin, &stdout, &stderr, time.Second
	err := cmd.Run()
	if ctx.Err() != nil {
		p.t.Fatalf("waited %v for margay %q to exit; its output:\n%s%s", patience, args, tail(stdout.String(), 4096), stderr.String())
	}
	if _, ended := errors.AsType[*exec.ExitError](err); err != nil && !ended {
		p.t.Fatalf("run margay %q: %v", args, err)
	}
	return Result{Code: cmd.ProcessState.ExitCode(), Stdout: stdout.String(), Stderr: stderr.String()}
}

// Must runs a command that has to succeed, and returns its standard output.
func (p *Process) Must(stdin io.Reader, args ...string) string {
	p.t.Helper()
	r := p.Command(stdin, args...)
	if r.Code != 0 {
		p.t.Fatalf("margay %q: exit code %d\n%s", args, r.Code, r.Stderr)
	}
	return r.Stdout
}
