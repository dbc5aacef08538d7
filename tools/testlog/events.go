// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"encoding/json"
	"os"
	"strings"
)

// event is a line of `go test -json`. See `go doc test2json`.
type event struct {
	Action  string
	Package string
	Test    string // empty for the package as a whole
	Output  string
	Elapsed float64 // seconds
}

// ends reports whether the event is the result of a test or package.
func (e event) ends() bool { return e.Action == "pass" || e.Action == "fail" || e.Action == "skip" }

// result is the outcome of a package or of a top-level test.
type result struct {
	folder  string // the package, relative to the repository
	test    string // empty for a package
	passed  bool
	cached  bool // Go has replayed an earlier run, so the time was not spent again
	seconds float64
}

func readResults(files []string) ([]result, error) {
	var all []result
	for _, name := range files {
		events, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		all = append(all, resultsOf(events)...)
	}
	return all, nil
}

// subtests sums up the direct subtests of a test.
type subtests struct {
	ended, skipped int
	seconds        float64 // Go's time for the parent leaves out parallel subtests
}

func (s subtests) with(end event) subtests {
	s.ended++
	s.seconds += end.Elapsed
	if end.Action == "skip" {
		s.skipped++
	}
	return s
}

// allSkipped reports whether the parent has tested nothing, although Go counts it as passed.
func (s subtests) allSkipped() bool { return s.ended > 0 && s.skipped == s.ended }

// resultsOf returns the results of the packages that have ended. It leaves out what was skipped.
func resultsOf(events []byte) (all []result) {
	tests := map[string][]result{} // of the packages that are running
	cached := map[string]bool{}
	subtestsOf := map[[2]string]subtests{} // by package and top-level test
	for line := range bytes.Lines(events) {
		var e event
		if json.Unmarshal(line, &e) != nil {
			continue // a killed run leaves half a line
		}
		if e.Test == "" && strings.HasPrefix(e.Output, "ok ") {
			cached[e.Package] = strings.Contains(e.Output, "(cached)")
		}
		if !e.ends() {
			continue
		}
		top, sub, isSubtest := strings.Cut(e.Test, "/")
		key := [2]string{e.Package, top}
		if isSubtest {
			if !strings.Contains(sub, "/") {
				subtestsOf[key] = subtestsOf[key].with(e)
			}
			continue
		}
		subs := subtestsOf[key]
		delete(subtestsOf, key)
		if e.Action == "skip" || (e.Action == "pass" && subs.allSkipped()) {
			continue
		}
		tests[e.Package] = append(tests[e.Package], result{
			folder:  strings.TrimPrefix(e.Package, "margay.dev/"),
			test:    e.Test,
			passed:  e.Action == "pass",
			seconds: max(e.Elapsed, subs.seconds),
		})
		if e.Test != "" {
			continue
		}
		for _, r := range tests[e.Package] {
			r.cached = cached[e.Package]
			all = append(all, r)
		}
		delete(tests, e.Package)
	}
	return all
}
