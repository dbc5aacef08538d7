// SPDX-License-Identifier: Apache-2.0

package main

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// suite describes how to list and run the tests of one directory.
type suite struct {
	name, dir string
	list      []string       // the command that prints the tests
	listed    *regexp.Regexp // a test's name in that output
	perJob    int            // the number of tests that share a process and a namespace
	weight    int            // how many of the -parallel places a job takes; zero means one
	command   func(tests []string) []string
	// Each match in the command's output is one result.
	passed, skipped *regexp.Regexp
}

// suites returns the suites, with the longest jobs first.
func (r *runner) suites() []suite {
	clusters := r.goSuite("e2e", "join*_test.go peers*_test.go backup*_test.go restore*_test.go", "-test.short=false")
	clusters.weight = 4 // each runs up to five servers, and polls them with new processes
	return []suite{
		typeScriptSuite(),
		clusters,
		r.pythonSuite(),
		r.goSuite("caches", "*_test.go", "-test.short"),
		r.goSuite("streams", "*_test.go", "-test.short"),
		r.goSuite("kafka", "*_test.go", "-test.short"),
		r.goSuite("queues", "*_test.go", "-test.short"),
	}
}

func (r *runner) goSuite(name, files, size string) suite {
	binary := filepath.Join(r.dir, name+".test")
	return suite{
		name:   name,
		dir:    "cluster/tests/" + name,
		list:   []string{"sh", "-c", `sed -n 's/^func \(Test.*testing.T)\)/\1/p' ` + files},
		listed: regexp.MustCompile(`(?m)^Test\w+`),
		perJob: 1,
		command: func(tests []string) []string {
			return []string{binary, size, "-test.v", "-test.parallel=8", "-test.timeout=12m", "-test.run=^(" + strings.Join(tests, "|") + ")$"}
		},
		passed:  regexp.MustCompile(`(?m)^--- PASS`),
		skipped: regexp.MustCompile(`(?m)^--- SKIP`),
	}
}

func (r *runner) pythonSuite() suite {
	pytest := []string{r.python, "-m", "pytest", "-q", "-p", "no:cacheprovider"}
	return suite{
		name:   "python",
		dir:    "sdk/python",
		list:   slices.Concat(pytest, []string{"--collect-only"}),
		listed: regexp.MustCompile(`(?m)^tests/\w+\.py::\w+`),
		perJob: 6,
		command: func(tests []string) []string {
			return slices.Concat(pytest, []string{"-vv", "--tb=short", "--durations=3"}, tests)
		},
		passed:  regexp.MustCompile(`(?m)^tests/.* PASSED`),
		skipped: regexp.MustCompile(`(?m)^tests/.* SKIPPED`),
	}
}

// typeScriptSuite runs whole files, because Node.js cannot list their tests.
func typeScriptSuite() suite {
	return suite{
		name:   "typescript",
		dir:    "sdk/typescript",
		list:   []string{"ls", "test"},
		listed: regexp.MustCompile(`(?m)^.*\.test\.ts$`),
		perJob: 1,
		command: func(files []string) []string {
			return []string{"node", "--import=tsx", "--test-reporter=tap", "test/" + files[0]}
		},
		passed:  regexp.MustCompile(`(?m)^ok [^#\n]*$`),
		skipped: regexp.MustCompile(`(?m)^ok .*# SKIP`),
	}
}
