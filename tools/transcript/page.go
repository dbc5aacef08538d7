// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/yuin/goldmark"
	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/text"
)

// step is one command of a page, with its expected result.
type step struct {
	line       int // line of the command
	command    string
	background bool     // ends with " &", so it runs until the page ends
	exit       int      // the exit code that the page announces, 0 unless it does
	want       []string // lines of output, with wildcards
}

var announced = regexp.MustCompile(`\s+# exits (\d+)\s*$`)

// parse returns the steps of a page's fenced console blocks.
func parse(page string) ([]step, error) {
	source := []byte(page)
	var steps []step
	root := goldmark.DefaultParser().Parse(text.NewReader(source))
	err := ast.Walk(root, func(n ast.Node, entering bool) (ast.WalkStatus, error) {
		block, ok := n.(*ast.FencedCodeBlock)
		if !ok || !entering || string(block.Language(source)) != "console" {
			return ast.WalkContinue, nil
		}
		more, err := parseBlock(block, source)
		steps = append(steps, more...)
		return ast.WalkContinue, err
	})
	return steps, err
}

// parseBlock returns the steps of a console block. A line that starts with "$ " is a command,
// directly following lines that start with "> " continue it, and other lines are its output.
func parseBlock(block *ast.FencedCodeBlock, source []byte) ([]step, error) {
	var steps []step
	for _, segment := range block.Lines().Sliced(0, block.Lines().Len()) {
		number := 1 + bytes.Count(source[:segment.Start], []byte("\n"))
		line := strings.TrimRight(string(segment.Value(source)), " \t\r\n")
		last := len(steps) - 1
		switch {
		case segment.Stop == len(source): // Markdown allows that, but the block has swallowed the page
			return nil, fmt.Errorf("%d: console block is not closed", number)
		case strings.HasPrefix(line, "$ "):
			steps = append(steps, step{line: number, command: line[2:]})
		case last < 0 && line == "":
		case last < 0:
			return nil, fmt.Errorf("%d: output before the block's first command", number)
		case len(steps[last].want) == 0 && (strings.HasPrefix(line, "> ") || line == ">"):
			steps[last].command += "\n" + strings.TrimPrefix(line[1:], " ")
		default:
			steps[last].want = append(steps[last].want, line)
		}
	}
	for i := range steps {
		steps[i].finish()
	}
	return steps, nil
}

// finish reads the two marks that a command may end with. It drops the blank lines after the output,
// which only separate commands visually.
func (s *step) finish() {
	for len(s.want) > 0 && s.want[len(s.want)-1] == "" {
		s.want = s.want[:len(s.want)-1]
	}
	if m := announced.FindStringSubmatch(s.command); m != nil {
		s.exit, _ = strconv.Atoi(m[1]) // digits only; one too long for an int matches no exit code either
		s.command = strings.TrimSuffix(s.command, m[0])
	}
	if command, ok := strings.CutSuffix(s.command, " &"); ok {
		s.command, s.background = command, true
	}
}
