// SPDX-License-Identifier: Apache-2.0

package main

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// runVariable has a new value in each run of a task. A test that reads it is never cached.
const runVariable = "MARGAY_TEST_RUN"

var (
	// neverCached lists the folders whose tests the tasks run with -count=1.
	neverCached = []string{"tools", "cmd/margay", "cmd/internal/deploytest"}
	// upwardPath matches the start of a relative path that climbs, as a literal or as the arguments of
	// filepath.Join.
	upwardPath = regexp.MustCompile(`"(\.\.(?:(?:/|", ")[\w.-]*)*)"`)
	runsGo     = regexp.MustCompile(`exec\.Command(Context\([^,]+, |\()"go"`)
	// uncached matches a read of runVariable, also through process.Binary.
	uncached = regexp.MustCompile(runVariable + `|process\.Binary\(|cluster\.Start\(`)
)

// checkCaching finds test files whose cached result could be stale. Go's test cache does not see the
// files outside the test's module, or the sources that a test compiles.
func checkCaching(t *tree) []finding {
	var found []finding
	for _, name := range t.named("_test.go") {
		text := t.files[name]
		exempt := slices.ContainsFunc(neverCached, func(folder string) bool { return inside(name, folder) })
		if exempt || uncached.MatchString(text) {
			continue
		}
		for i, line := range strings.Split(text, "\n") {
			if runsGo.MatchString(line) || t.leavesModule(name, line) {
				found = append(found, finding{
					path: name, line: i + 1,
					message: "depends on files that Go's test cache does not see: read " + runVariable + " in the test",
				})
			}
		}
	}
	return found
}

// leavesModule reports whether a line of a file names an existing path outside the file's module.
func (t *tree) leavesModule(file, line string) bool {
	if !strings.Contains(line, `"..`) {
		return false
	}
	module := path.Dir(file)
	for module != "." && !slices.Contains(t.names, module+"/go.mod") {
		module = path.Dir(module)
	}
	for _, m := range upwardPath.FindAllStringSubmatch(line, -1) {
		target := path.Join(path.Dir(file), strings.ReplaceAll(m[1], `", "`, "/"))
		if inside(target, module) {
			continue
		}
		// Tests of names use paths such as "../x", which lead nowhere.
		exists := slices.ContainsFunc(t.names, func(name string) bool { return inside(name, target) })
		if exists || (target == "." && m[1] != "..") {
			return true
		}
	}
	return false
}
