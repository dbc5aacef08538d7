// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
)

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
