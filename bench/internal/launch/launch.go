// SPDX-License-Identifier: Apache-2.0

// Package launch runs the servers and drivers of a benchmark, and keeps their error output.
package launch

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"margay.dev/internal/child"
)

const (
	// startWithin is how long a server may take to print its address.
	startWithin = 60 * time.Second
	// stopWithin is how long a server may take to stop gracefully before it is killed.
	stopWithin = 10 * time.Second
)

// Command is a program to run. Env is added to this process's environment.
type Command struct {
	Argv []string
	Env  []string
}

func (c Command) String() string {
	return strings.Join(append(append([]string{}, c.Env...), c.Argv...), " ")
}

// ErrUnavailable reports that a program's exit code means that something it needs is not installed.
var ErrUnavailable = errors.New("not available here")

// unavailable is that exit code (EX_UNAVAILABLE).
const unavailable = 69

// Ready is the first line that a server prints. It also accepts Margay's field names.
type Ready struct {
	Addr    string `json:"addr"`
	PID     int    `json:"pid"`
	Address string `json:"address"`
	HTTP    string `json:"http"`
}

// Server is a process that runs until it is stopped.
type Server struct {
	Ready
	process *child.Process
	stdin   io.Closer
	stderr  *tail
}

// Start runs a server and returns once it has printed its address.
func Start(ctx context.Context, c Command) (*Server, error) {
	cmd, stderr := prepare(c)
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	s := &Server{stdin: stdin, stderr: stderr}
	if s.process, err = child.Start(cmd); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	if err := s.process.WaitReady(ctx, &s.Ready); err != nil {
		if s.Stop(); s.process.Wait().ExitCode() == unavailable {
			return nil, fmt.Errorf("%s: %w", stderr, ErrUnavailable)
		}
		return nil, fmt.Errorf("start %s: %w: %s", c, err, stderr)
	}
	// A wrapper announces the id of the process that it started.
	s.Addr, s.PID = cmp.Or(s.Addr, s.Address), cmp.Or(s.PID, s.process.PID())
	return s, nil
}

// Stop ends the server, gracefully if it can, and returns when it is gone.
func (s *Server) Stop() {
	_ = s.stdin.Close()
	s.process.Terminate(stopWithin)
}

// Log returns the end of the server's standard error.
func (s *Server) Log() string { return s.stderr.String() }

// Run runs a command to completion and returns its output. The command is stopped if ctx ends.
func Run(ctx context.Context, c Command) ([]byte, error) {
	cmd, stderr := prepare(c)
	var stdout bytes.Buffer
	cmd.Stdout = &stdout
	p, err := child.Start(cmd)
	if err != nil {
		return nil, err
	}
	select {
	case <-p.Exited():
	case <-ctx.Done():
		p.Terminate(stopWithin)
		return nil, fmt.Errorf("run %s: %w", c, errors.Join(ctx.Err(), errors.New(stderr.String())))
	}
	if cmd.ProcessState.ExitCode() == unavailable {
		return nil, fmt.Errorf("%s: %w", stderr, ErrUnavailable)
	}
	if !cmd.ProcessState.Success() {
		return stdout.Bytes(), fmt.Errorf("run %s: %s: %s", c, cmd.ProcessState, stderr)
	}
	return stdout.Bytes(), nil
}

func prepare(c Command) (*exec.Cmd, *tail) {
	cmd := exec.Command(c.Argv[0], c.Argv[1:]...) //nolint:noctx // ended by Stop, by Run, and by the kernel when we die
	stderr := &tail{}
	cmd.Env, cmd.Stderr, cmd.WaitDelay = append(os.Environ(), c.Env...), stderr, time.Second
	return cmd, stderr
}

// tail keeps the last few kilobytes written to it.
type tail struct {
	mu   sync.Mutex
	text []byte
}

const tailBytes = 8 << 10

func (t *tail) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.text = append(t.text, p...)
	if over := len(t.text) - tailBytes; over > 0 {
		t.text = append(t.text[:0], t.text[over:]...)
	}
	return len(p), nil
}

func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return strings.TrimSpace(string(t.text))
}
