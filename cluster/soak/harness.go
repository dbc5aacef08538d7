// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"
	"testing"
)

// harness implements the part of testing.TB that cluster/process uses, so that a run of several
// days can use the tests' process helpers. Each failure becomes a problem in the report.
type harness struct {
	testing.TB // nil; only the methods defined here are called

	ctx context.Context //nolint:containedctx // the command's
	dir string

	mu       sync.Mutex
	problems []string
	cleanups []func()
}

func (h *harness) Helper()                  {}
func (h *harness) Context() context.Context { return h.ctx }
func (h *harness) TempDir() string          { return h.dir }
func (h *harness) Cleanup(f func())         { h.cleanups = append(h.cleanups, f) }
func (h *harness) Logf(string, ...any)      {}

func (h *harness) Failed() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.problems) > 0
}

func (h *harness) Error(args ...any) { h.Errorf("%s", fmt.Sprint(args...)) }

func (h *harness) Errorf(format string, args ...any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	const most = 100
	if len(h.problems) < most {
		h.problems = append(h.problems, fmt.Sprintf(format, args...))
	}
}

func (h *harness) Fatal(args ...any) { h.Fatalf("%s", fmt.Sprint(args...)) }

func (h *harness) Fatalf(format string, args ...any) {
	h.Errorf(format, args...)
	runtime.Goexit()
}

// run calls f, which Fatal may end early, and then the cleanups. It returns the problems.
func (h *harness) run(f func()) []string {
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer func() {
			for _, cleanup := range slices.Backward(h.cleanups) {
				cleanup()
			}
		}()
		f()
	}()
	<-done
	return h.problemsSoFar()
}

// problemsSoFar returns a copy of the problems.
func (h *harness) problemsSoFar() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.problems)
}

// makeRunDir creates the run's directory, and returns it with a function that cleans up.
func makeRunDir(dir string) (string, func(), error) {
	if dir != "" {
		if err := os.Mkdir(dir, 0o700); err != nil {
			return "", nil, err
		}
		return dir, func() {}, nil // keep a directory that the user named
	}
	dir, err := os.MkdirTemp("", "margay-soak-")
	return dir, func() { _ = os.RemoveAll(dir) }, err // a temporary directory
}
