// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"path"
	"regexp"
	"strings"
)

const guaranteesPage = "docs/guarantees.md"

// notYet in a guarantee's scope marks it as not yet promised, so that it needs no test.
const notYet = "not promised yet"

var (
	promiseID = regexp.MustCompile(`^[A-Z]{1,2}[0-9]+$`)
	// testName is how pages name a test: the package's folder, or one file, then the function and maybe a subtest.
	testName = regexp.MustCompile("`([A-Za-z0-9_./-]+): ((?:Test|Fuzz|Example)[A-Za-z0-9_]*)[^`]*`")
	tableRow = regexp.MustCompile(`^\s*\|(.*)\|\s*$`)
	ruleRow  = regexp.MustCompile(`^[\s|:-]+$`)
)

// row is one line of a Markdown table.
type row struct {
	line  int
	cells []string
}

// tables returns the tables of a page, each with its header row first.
func (p *page) tables() [][]row {
	var all [][]row
	var open []row
	for i, line := range p.prose {
		m := tableRow.FindStringSubmatch(line)
		if m == nil {
			if open != nil {
				all, open = append(all, open), nil
			}
			continue
		}
		if ruleRow.MatchString(line) {
			continue
		}
		r := row{line: i + 1}
		for cell := range strings.SplitSeq(strings.ReplaceAll(m[1], `\|`, "\x00"), "|") {
			r.cells = append(r.cells, strings.TrimSpace(strings.ReplaceAll(cell, "\x00", "|")))
		}
		open = append(open, r)
	}
	if open != nil {
		all = append(all, open)
	}
	return all
}

// checkPromises requires every guarantee to cite at least one test, and every cited test to exist.
func checkPromises(t *tree) []finding {
	var found []finding
	promised := make(map[string]bool) // by id: false while it is not promised yet
	guarantees := parsePage(t.files[guaranteesPage])
	for _, table := range guarantees.tables() {
		for _, r := range table {
			if len(r.cells) < 4 || !promiseID.MatchString(r.cells[0]) {
				continue
			}
			id := r.cells[0]
			say := func(format string, args ...any) {
				found = append(found, finding{path: guaranteesPage, line: r.line, message: fmt.Sprintf(format, args...)})
			}
			if _, twice := promised[id]; twice {
				say("%s is defined twice", id)
			}
			promised[id] = !strings.Contains(strings.Join(r.cells[2:], " "), notYet)
			tests, gone := t.testsIn(r)
			if promised[id] && tests == 0 {
				say("%s is promised and names no test (write `folder: TestName`, or %q)", id, notYet)
			}
			for _, g := range gone {
				say("%s names %s, which does not exist", id, g)
			}
		}
	}
	if _, ok := t.files[guaranteesPage]; !ok {
		found = append(found, finding{path: guaranteesPage, message: "is not there"})
	}
	return found
}

// testsIn counts the tests that a row names and returns those that the tree does not have.
func (t *tree) testsIn(r row) (tests int, gone []string) {
	for _, m := range testName.FindAllStringSubmatch(strings.Join(r.cells, " "), -1) {
		tests++
		if !t.hasTest(m[1], m[2]) {
			gone = append(gone, m[1]+": "+m[2])
		}
	}
	return tests, gone
}

func (t *tree) hasTest(where, name string) bool {
	for file, text := range t.files {
		if strings.HasSuffix(file, "_test.go") && (file == where || path.Dir(file) == path.Clean(where)) &&
			strings.Contains(text, "\nfunc "+name+"(") {
			return true
		}
	}
	return false
}
