// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// printer holds back the output of each test until its result is known.
type printer struct {
	out     io.Writer
	running map[string]map[string][]string // lines by package and test
	failed  []string
}

// printEvents prints a line for each package, and the output of the tests that fail or never end.
func printEvents(in io.Reader, out io.Writer, verbose bool) error {
	p := &printer{out: out, running: map[string]map[string][]string{}}
	err := readEvents(in, func(e event) {
		switch {
		case e.Action == "build-output", verbose && e.Action == "output":
			p.write(e.Output)
		case e.Action == "output":
			p.hold(e)
		case e.ends():
			p.end(e)
		}
	})
	for _, pkg := range slices.Sorted(maps.Keys(p.running)) { // the run was interrupted
		p.end(event{Action: "fail", Package: pkg})
	}
	if err == nil && len(p.failed) > 0 {
		err = fmt.Errorf("these %w:\n  %s", errFailed, strings.Join(p.failed, "\n  "))
	}
	return err
}

func (p *printer) write(lines ...string) {
	_, _ = io.WriteString(p.out, strings.Join(lines, "")) // the exit code still reports failures
}

func (p *printer) hold(e event) {
	if p.running[e.Package] == nil {
		p.running[e.Package] = map[string][]string{}
	}
	if !strings.HasPrefix(e.Output, "=== ") {
		p.running[e.Package][e.Test] = append(p.running[e.Package][e.Test], e.Output)
	}
}

func (p *printer) end(e event) {
	tests := p.running[e.Package]
	if e.Action == "fail" {
		p.failed = append(p.failed, strings.TrimSpace(e.Package+" "+e.Test))
	}
	if e.Test != "" {
		if e.Action == "fail" {
			p.write(tests[e.Test]...)
		}
		delete(tests, e.Test)
		return
	}
	own := tests[""]
	delete(tests, "")
	delete(p.running, e.Package)
	switch {
	case e.Action == "fail":
		// After a timeout or a crash, the stacks are in the output of a test that has no result.
		for _, test := range slices.Sorted(maps.Keys(tests)) {
			p.write(tests[test]...)
		}
		p.write(own...)
	case e.Action == "pass" && len(own) > 0:
		p.write(own[len(own)-1])
	}
}
