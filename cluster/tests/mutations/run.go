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
				if ctx.Err() != nil {
					return
				}
				m, began := &all[i], time.Now()
				r := check(ctx, shared, own, m, switched[m.name], o)
				r.took = time.Since(began)
				results[i] = r
				_, _ = fmt.Fprintf(os.Stderr, "%s: %s\n", r.name, r.verdict)
			}
		})
	}
	workers.Wait()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return results, errors.Join(faults...)
}

// check runs m's catcher without the mutation, and then with it: in the shared copy if m is switched,
// and in the worker's own copy if that decides nothing.
func check(ctx context.Context, shared, own *scratch, m *mutation, switched bool, o options) result {
	base := shared.unmutated(ctx, m.caught, o.timeout)
	if base.err != nil { // a catcher that always fails would prove nothing
		detail := fmt.Sprintf("without the mutation: %v\n%s", base.err, tail(base.out))
		return result{name: m.name, by: m.caught.String(), verdict: odd, detail: detail}
	}
	if switched {
		r := judge(m, base, shared.runCatcher(ctx, m.caught, m.name, o.timeout))
		// A test's child process may lack the variable, so a survivor gets a build of its own.
		if r.verdict != survived && r.verdict != odd {
			return r
		}
	}
	return own.try(ctx, m, base, o)
}

// unmutated builds and runs a catcher without a mutation. Later calls return the first outcome.
func (s *scratch) unmutated(ctx context.Context, c catcher, timeout time.Duration) outcome {
	return s.once("run "+c.String(), func() outcome {
		built := s.once("build "+c.folder, func() outcome { return s.buildCatcher(ctx, c) })
		if built.err != nil {
			return built
		}
		ran := s.runCatcher(ctx, c, "", timeout)
		if ran.err == nil && c.seeds == 0 && !strings.Contains(ran.out, "--- PASS: "+c.test+" ") {
			ran.err = errors.New("the test did not run")
		}
		return ran
	})
}

// once returns the result of f, or that of the first function that was passed with the same key.
func (s *scratch) once(key string, f func() outcome) outcome {
	first, _ := s.done.LoadOrStore(key, sync.OnceValue(f))
	return first.(func() outcome)()
}

// try applies a mutation to the copy, runs its catcher, and restores the copy. base is the catcher's
// outcome without the mutation.
func (s *scratch) try(ctx context.Context, m *mutation, base outcome, o options) (r result) {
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
	got := s.buildCatcher(ctx, m.caught)
	if got.err == nil {
		got = s.runCatcher(ctx, m.caught, "", o.timeout)
	}
	return judge(m, base, got)
}

// binary returns the path of a catcher's program.
func (s *scratch) binary(c catcher) string { return filepath.Join(s.dir, c.folder, "mutation.test") }

// buildCatcher builds a folder's tests, or the simulator. It trims the copy's paths from the build, so
// that all copies share the build cache.
func (s *scratch) buildCatcher(ctx context.Context, c catcher) outcome {
	args := []string{"test", "-trimpath", "-ldflags=-w", "-vet=off", "-c", "-o", s.binary(c), "./" + c.folder}
	if c.seeds > 0 {
		args = []string{"build", "-trimpath", "-ldflags=-w", "-o", s.binary(c), "./cluster/tests/simulate"}
	}
	out, err := s.build(ctx, args...)
	return outcome{out: out, err: err}
}

// runCatcher runs a catcher that has been built. active names a switched mutation, or is empty. If the
// program ignores its own timeout, it is killed a little later.
func (s *scratch) runCatcher(ctx context.Context, c catcher, active string, timeout time.Duration) outcome {
	args := []string{"-test.run", "^" + c.test + "$", "-test.v", "-test.count=1", "-test.timeout", timeout.String()}
	if !c.long {
		args = append(args, "-test.short")
	}
	if c.seeds > 0 {
		args, timeout = []string{"--seeds", fmt.Sprint(c.seeds)}, 5*timeout
	}
	limited, cancel := context.WithTimeout(ctx, timeout+10*time.Second)
	defer cancel()
	cmd := exec.CommandContext(limited, s.binary(c), args...)
	cmd.Dir = filepath.Join(s.dir, c.folder)
	cmd.Env = append(cmd.Environ(), switchVariable+"="+active)
	cmd.WaitDelay = time.Second
	began := time.Now()
	out, err := cmd.CombinedOutput()
	ran := outcome{out: string(out), err: err, took: time.Since(began), timeout: timeout}
	switch {
	case err == nil:
	case ctx.Err() != nil:
		ran.err = errInterrupted
	case limited.Err() != nil, strings.Contains(ran.out, "panic: test timed out"):
		ran.err = errTimeout
	}
	return ran
}

func (s *scratch) build(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = s.dir
	out, err := cmd.CombinedOutput()
	switch {
	case err == nil:
		return "", nil
	case ctx.Err() != nil:
		return "", errInterrupted
	default:
		return string(out), fmt.Errorf("%w: %w", errCompile, err)
	}
}

// tail returns the end of an output, where a failure is reported.
func tail(out string) string {
	lines := strings.Split(strings.TrimSpace(out), "\n")
	return "    " + strings.Join(lines[max(0, len(lines)-15):], "\n    ")
}
