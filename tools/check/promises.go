// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"path"
	"regexp"
	"strings"
)

const (
	guaranteesPage = "docs/guarantees.md"
	// guaranteeTests has a line "ID FOLDER TEST" for each test of a guarantee.
	guaranteeTests = "tools/check/guarantees.txt"
)

var (
	guaranteeRow = regexp.MustCompile(`^\| ([A-Z]{1,2}[0-9]+) \|`)
	// skippedByShort matches a skip of a whole test, which gofmt indents once.
	skippedByShort = regexp.MustCompile(`\n\tif testing\.Short\(\) \{\n\t\tt\.Skip`)
)

// checkPromises requires that every guarantee has a test, and that CI runs every listed test.
func checkPromises(t *tree) []finding {
	page, ok := t.files[guaranteesPage]
	if !ok {
		return []finding{{path: guaranteesPage, message: "does not exist"}}
	}
	var found []finding
	report := func(file string, line int, format string, args ...any) {
		found = append(found, finding{path: file, line: line, message: fmt.Sprintf(format, args...)})
	}

	var ids []string
	definedAt := make(map[string]int)
	for i, line := range strings.Split(page, "\n") {
		m := guaranteeRow.FindStringSubmatch(line)
		switch {
		case m == nil:
		case definedAt[m[1]] != 0:
			report(guaranteesPage, i+1, "%s is defined twice", m[1])
		default:
			ids = append(ids, m[1])
			definedAt[m[1]] = i + 1
		}
	}

	tested := make(map[string]bool)
	for i, line := range strings.Split(t.files[guaranteeTests], "\n") {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(line, "#") {
			continue
		}
		if len(fields) != 3 {
			report(guaranteeTests, i+1, "want ID FOLDER TEST")
			continue
		}
		id, folder, name := fields[0], fields[1], fields[2]
		tested[id] = true
		switch body, exists := t.testBody(folder, name); {
		case definedAt[id] == 0:
			report(guaranteeTests, i+1, "%s is not a guarantee", id)
		case !exists:
			report(guaranteeTests, i+1, "%s has no %s", folder, name)
		case skippedByShort.MatchString(body):
			report(guaranteeTests, i+1, "CI skips %s: list a test that runs with -short", name)
		}
	}

	for _, id := range ids {
		if !tested[id] {
			report(guaranteesPage, definedAt[id], "%s has no test in %s", id, guaranteeTests)
		}
	}
	return found
}

// testBody returns the source of a test function in a folder.
func (t *tree) testBody(folder, name string) (body string, exists bool) {
	for file, text := range t.files {
		if !strings.HasSuffix(file, "_test.go") || path.Dir(file) != folder {
			continue
		}
		if _, rest, ok := strings.Cut(text, "\nfunc "+name+"("); ok {
			body, _, _ = strings.Cut(rest, "\n}\n")
			return body, true
		}
	}
	return "", false
}
