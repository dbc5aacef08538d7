// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

type verdict string

const (
	caught   verdict = "caught"
	hung     verdict = "caught: it hangs"
	survived verdict = "SURVIVED"
	stale    verdict = "STALE"
	broken   verdict = "DOES NOT COMPILE"
	odd      verdict = "RED FOR ANOTHER REASON"
)

type result struct {
	name    string
	verdict verdict
	by      string
	took    time.Duration
	detail  string // output that explains the verdict
}

// runAll runs each mutation's catcher, which must pass without the mutation and fail with it.
func runAll(ctx context.Context, root string, all []mutation, o options) ([]result, error) {
	shared, err := newScratch(ctx, root)
	if err != nil {
		return nil, err
	}
	defer func() { _ = shared.remove() }()
	switched, err := shared.installSwitches(ctx, all)
	if err != nil {
		return nil, err
	}
	_, _ = fmt.Fprintf(os.Stderr, "%d of %d mutations share one build\n", len(switched), len(all))
	results := make([]result, len(all))
	next := make(chan int, len(all))
	for i := range all {
		next <- i
	}
	close(next)
	var workers sync.WaitGroup
	faults := make([]error, max(o.parallel, 1))
	for w := range faults {
		workers.Go(func() {
			var own *scratch
			if own, faults[w] = newScratch(ctx, root); faults[w] != nil {
				return
			}
			defer func() { _ = own.remove() }()
			for i := range next {
				if faults[w] = ctx.Err(); faults[w] != nil {
					return
				}
				m, began := &all[i], time.Now()
				r, decided := shared.trySwitched(ctx, m, switched[m.name], o)
				if !decided {
					r = own.try(ctx, m, o)
				}
				r.took = time.Since(began)
				results[i] = r
				_, _ = fmt.Fprintf(os.Stderr, "%s: %s\n", r.name, r.verdict)
			}
		})
	}
	workers.Wait()
	return results, errors.Join(faults...)
}

// trySwitched runs a catcher in the shared copy: without a mutation, and then with m if it is switched.
// If that does not catch m, it decides nothing, because a test's child process may lack the variable.
func (s *scratch) trySwitched(ctx context.Context, m *mutation, switched bool, o options) (r result, decided bool) {
	r = result{name: m.name, by: m.caught.String()}
	build := s.once("build "+m.caught.folder, func() (string, error) { return s.buildCatcher(ctx, m.caught) })
	unmutated := s.once("run "+r.by, func() (string, error) {
		out, err := build()
		if err == nil {
			out, err = s.runCatcher(ctx, m.caught, "", o.timeout)
		}
		if err == nil && m.caught.seeds == 0 && !strings.Contains(out, "--- PASS: "+m.caught.test+" ") {
			err = errors.New("the test did not run")
		}
		return out, err
	})
	if out, err := unmutated(); err != nil { // a catcher that always fails would prove nothing
		r.verdict, r.detail = odd, fmt.Sprintf("without the mutation: %v\n%s", err, tail(out))
		return r, true
	}
	if !switched {
		return r, false
	}
	out, err := s.runCatcher(ctx, m.caught, m.name, o.timeout)
	r.verdict = judge(m, out, err)
	return r, r.verdict == caught || r.verdict == hung
}

// once returns a function that calls f, unless one with the same key has been called.
func (s *scratch) once(key string, f func() (string, error)) func() (string, error) {
	first, _ := s.done.LoadOrStore(key, sync.OnceValues(f))
	return first.(func() (string, error))
}

// try applies a mutation to the copy, runs its catcher, and restores the copy.
func (s *scratch) try(ctx context.Context, m *mutation, o options) (r result) {
	r = result{name: m.name, by: m.caught.String()}
	restore, err := s.apply(m)
	defer func() {
		if err := restore(); err != nil {
			r.verdict, r.detail = odd, "cannot restore the copy: "+err.Error()
		}
	}()
	if err != nil {
		r.verdict, r.detail = stale, err.Error()
		return r
	}
	out, err := s.buildCatcher(ctx, m.caught)
	if err == nil {
		out, err = s.runCatcher(ctx, m.caught, "", o.timeout)
	}
	r.verdict = judge(m, out, err)
	if r.verdict != caught && r.verdict != hung {
		r.detail = m.why + "\n" + tail(out)
	}
	return r
}

var (
	errCompile = errors.New("does not compile")
	errHangs   = errors.New("does not end in time")
)

func judge(m *mutation, out string, err error) verdict {
	switch {
	case err == nil:
		return survived
	case errors.Is(err, errCompile):
		return broken
	case errors.Is(err, errHangs), strings.Contains(out, "panic: test timed out"):
		return hung
	case m.caught.seeds > 0, strings.Contains(out, "--- FAIL: "+m.caught.test),
		strings.Contains(out, "panic: "), strings.Contains(out, "fatal error: "):
		return caught
	default:
		return odd
	}
}

// binary returns the path of a catcher's program.
func (s *scratch) binary(c catcher) string { return filepath.Join(s.dir, c.folder, "mutation.test") }

// buildCatcher builds a folder's tests, or the simulator. It trims the copy's paths from the build, so
// that all copies share the build cache.
func (s *scratch) buildCatcher(ctx context.Context, c catcher) (string, error) {
	if c.seeds > 0 {
		return s.build(ctx, "build", "-trimpath", "-ldflags=-w", "-o", s.binary(c), "./cmd/margay")
	}
	return s.build(ctx, "test", "-trimpath", "-ldflags=-w", "-vet=off", "-c", "-o", s.binary(c), "./"+c.folder)
}

// runCatcher runs a catcher that has been built. active names a switched mutation, or is empty. If the
// program ignores its own timeout, it is killed a little later.
func (s *scratch) runCatcher(ctx context.Context, c catcher, active string, timeout time.Duration) (string, error) {
	args := []string{"-test.run", "^" + c.test + "$", "-test.v", "-test.count=1", "-test.timeout", timeout.String()}
	if !c.long {
		args = append(args, "-test.short")
	}
	if c.seeds > 0 {
		args, timeout = []string{"sim", "--seeds", fmt.Sprint(c.seeds)}, 5*timeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout+10*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, s.binary(c), args...)
	cmd.Dir = filepath.Join(s.dir, c.folder)
	cmd.Env = append(cmd.Environ(), switchVariable+"="+active)
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	if err != nil && ctx.Err() != nil {
		err = errHangs
	}
	return string(out), err
}

func (s *scratch) build(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = s.dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		return string(out), fmt.Errorf("%w: %w", errCompile, err)
	}
	return "", nil
}

// tail returns the end of an output, where a failure is reported.
func tail(out string) string {
	lines := strings.Split(strings.TrimSpace(out), "\n")
	return "    " + strings.Join(lines[max(0, len(lines)-15):], "\n    ")
}
