// SPDX-License-Identifier: Apache-2.0

// Command testlog reads the events of `go test -json` that tools/test.sh has kept.
//
//	testlog slowest FILE...                 lists the slowest packages and tests
//	testlog require [-every] LIST FILE...   checks that the listed tests have passed
//
// It exits with 1 if a required test has not passed, and with 2 for other errors.
package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
)

var errFailed = errors.New("failed")

func main() {
	err := run(os.Args[1:], os.Stdout)
	if err == nil {
		return
	}
	fmt.Fprintln(os.Stderr, "testlog:", err)
	if errors.Is(err, errFailed) {
		os.Exit(1)
	}
	os.Exit(2)
}

func run(args []string, out io.Writer) error {
	if len(args) == 0 {
		return errors.New("a command is required: slowest or require")
	}
	flags := flag.NewFlagSet(args[0], flag.ContinueOnError)
	every := flags.Bool("every", false, "require every listed test, instead of one for each subject")
	if err := flags.Parse(args[1:]); err != nil {
		return err
	}
	switch args[0] {
	case "slowest":
		results, err := readResults(flags.Args())
		if err != nil {
			return err
		}
		printSlowest(out, results)
		return nil
	case "require":
		list, err := os.ReadFile(flags.Arg(0))
		if err != nil {
			return fmt.Errorf("read the required tests: %w", err)
		}
		results, err := readResults(flags.Args()[1:])
		if err != nil {
			return err
		}
		return requirePassed(string(list), results, *every)
	default:
		return fmt.Errorf("unknown command %q: want slowest or require", args[0])
	}
}

// requirePassed checks that a listed test of each subject has passed, or all of them if every is set.
// A test that was skipped or not selected has not passed. The lines of list are "SUBJECT FOLDER TEST".
func requirePassed(list string, results []result, every bool) error {
	passed := map[[2]string]bool{}
	for _, r := range results {
		if r.passed {
			passed[[2]string{r.folder, r.test}] = true
		}
	}
	tested := map[string]bool{}
	var missing []string
	for line := range strings.Lines(list) {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(line, "#") {
			continue
		}
		if len(fields) != 3 {
			return fmt.Errorf("line %q: want SUBJECT FOLDER TEST", strings.TrimSpace(line))
		}
		id, ok := fields[0], passed[[2]string{fields[1], fields[2]}]
		tested[id] = tested[id] || ok
		if every && !ok {
			missing = append(missing, fmt.Sprintf("%s: %s %s has not passed", id, fields[1], fields[2]))
		}
	}
	if len(tested) == 0 {
		return errors.New("the list has no test")
	}
	for _, id := range slices.Sorted(maps.Keys(tested)) {
		if !tested[id] {
			missing = append(missing, id+": none of its tests has passed")
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("the check of the required tests %w:\n  %s", errFailed, strings.Join(missing, "\n  "))
	}
	return nil
}

const slowestShown = 15

// printSlowest lists the packages and the tests that took longest. It leaves out cached results.
func printSlowest(out io.Writer, results []result) {
	var packages, tests []result
	var cached int
	for _, r := range results {
		switch {
		case r.cached && r.test == "":
			cached++
		case r.cached:
		case r.test == "":
			packages = append(packages, r)
		default:
			tests = append(tests, r)
		}
	}
	printTop(out, fmt.Sprintf("the slowest of %d packages (%d more were cached):", len(packages), cached), packages)
	printTop(out, fmt.Sprintf("the slowest of %d tests:", len(tests)), tests)
}

func printTop(out io.Writer, heading string, results []result) {
	slices.SortStableFunc(results, func(a, b result) int { return cmp.Compare(b.seconds, a.seconds) })
	_, _ = fmt.Fprintln(out, heading)
	for _, r := range results[:min(len(results), slowestShown)] {
		name := r.folder
		if r.test != "" {
			name += " " + r.test
		}
		_, _ = fmt.Fprintf(out, "%8.1f s  %s\n", r.seconds, name)
	}
}
