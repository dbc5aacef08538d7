// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
)

const jobTimeout = 13 * time.Minute

//go:embed omitted.txt
var omittedList string

// runner runs the suites as jobs. A job is one process in its own namespaces.
type runner struct {
	dir, python string
	parallel    int
	only        *regexp.Regexp
	print       func(format string, args ...any)

	self string     // this program's path
	mu   sync.Mutex // guards print and the tallies while jobs run
}

// tally counts the tests of a suite.
type tally struct {
	passed     int
	simulated  int // passed in virtual time, on an imitation of the link
	offline    int // passed in a job that sent no packet
	skipped    int // by the tests themselves, as on loopback
	omitted    int
	failedJobs int
}

func (r *runner) run(ctx context.Context) (err error) {
	if r.self, err = os.Executable(); err != nil {
		return err
	}
	if r.dir, err = filepath.Abs(r.dir); err != nil {
		return err
	}
	measured, err := r.isolated(ctx, "measure").CombinedOutput()
	r.print("%s", measured)
	if err != nil {
		return fmt.Errorf("measure the link: %w", err)
	}
	suites := r.suites()
	tallies := make([]tally, len(suites))
	var jobs errgroup.Group
	places := semaphore.NewWeighted(int64(r.parallel))
	for i, s := range suites {
		tests, err := r.choose(ctx, s, &tallies[i])
		if err != nil {
			return errors.Join(err, jobs.Wait())
		}
		for some := range slices.Chunk(tests, s.perJob) {
			weight := int64(min(max(s.weight, 1), r.parallel))
			if err := places.Acquire(ctx, weight); err != nil {
				return errors.Join(err, jobs.Wait())
			}
			jobs.Go(func() error {
				defer places.Release(weight)
				return r.runJob(ctx, s, some, &tallies[i])
			})
		}
	}
	err = jobs.Wait()
	const row = "%-10v %8v %16v %16v %8v %8v %12v"
	r.print(row, "suite", "passed", "in virtual time", "without traffic", "skipped", "omitted", "failed jobs")
	for i, t := range tallies {
		r.print(row, suites[i].name, t.passed, t.simulated, t.offline, t.skipped, t.omitted, t.failedJobs)
	}
	if err == nil && !slices.ContainsFunc(tallies, func(t tally) bool { return t.passed+t.simulated > 0 }) {
		return errors.New("no test has used the link")
	}
	return err
}

// isolated runs this program in new namespaces. The one for processes ends whatever a failed test leaves.
func (r *runner) isolated(ctx context.Context, args ...string) *exec.Cmd {
	// The shell is the namespace's first process, and reaps its orphans.
	unshare := []string{"--net", "--pid", "--mount-proc", "--kill-child", "sh", "-c", `"$@"; exit`, "sh", r.self}
	return exec.CommandContext(ctx, "unshare", append(unshare, args...)...)
}

// choose returns the suite's tests that are to run.
func (r *runner) choose(ctx context.Context, s suite, t *tally) ([]string, error) {
	cmd := exec.CommandContext(ctx, s.list[0], s.list[1:]...)
	cmd.Dir = s.dir
	printed, err := cmd.CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("list the tests of %s: %w: %s", s.name, err, printed)
	}
	tests := s.listed.FindAllString(string(printed), -1)
	if len(tests) == 0 {
		return nil, fmt.Errorf("list the tests of %s: none found", s.name)
	}
	slices.Sort(tests)
	tests = slices.Compact(tests)
	for line := range strings.Lines(omittedList) {
		entry, ours := strings.CutPrefix(line, s.name+"/")
		if !ours {
			continue
		}
		name, _, _ := strings.Cut(entry, " ")
		i := slices.Index(tests, name)
		if i < 0 {
			return nil, fmt.Errorf("omitted.txt: %s has no test %q", s.name, name)
		}
		tests = slices.Delete(tests, i, i+1)
		t.omitted++
	}
	return slices.DeleteFunc(tests, func(name string) bool { return !r.only.MatchString(s.name + "/" + name) }), nil
}

func (r *runner) runJob(ctx context.Context, s suite, tests []string, t *tally) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, jobTimeout)
	defer cancel()
	cmd := r.isolated(ctx, append([]string{"exec"}, s.command(tests)...)...)
	cmd.Dir = s.dir
	cmd.Env = append(cmd.Environ(), "MARGAY_TEST_SLOW_LINK=1", "MARGAY_TEST_SOCKETS=1")
	start := time.Now()
	printed, err := cmd.CombinedOutput()
	took := time.Since(start).Round(time.Second)
	name := s.name + "/" + tests[0]
	logErr := os.WriteFile(filepath.Join(r.dir, strings.ReplaceAll(name, "/", "-")+".log"), printed, 0o644)

	r.mu.Lock()
	defer r.mu.Unlock()
	t.skipped += len(s.skipped.FindAll(printed, -1))
	passed := len(s.passed.FindAll(printed, -1))
	switch {
	case bytes.Contains(printed, []byte("the slow link is simulated")):
		t.simulated += passed
	case bytes.Contains(printed, []byte(noTraffic)):
		t.offline += passed
	default:
		t.passed += passed
	}
	if err != nil {
		t.failedJobs++
		r.print("%s\nFAIL %s %v", printed, name, took)
		return fmt.Errorf("%s: %w", name, err)
	}
	r.print("ok   %s %v", name, took)
	return logErr
}
