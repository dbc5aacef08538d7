// SPDX-License-Identifier: Apache-2.0

package output_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/code"
)

const (
	hostile = "a\nb\x1b[31m\r\u009b\u202e\xffé"
	escaped = `a\nb\x1b[31m\r\u009b\u202e\xffé`
)

func TestArgumentsStayText(t *testing.T) {
	p := printer(t, output.Text, true)
	err := errors.Join(
		p.Line("%s\n%v", p.Bold(hostile), errors.New(hostile)), p.Line("%s", p.Lines("one\ntwo\x1b")),
		p.Table(nil, [][]string{{hostile, "x\ty"}}), p.Flush(),
	)
	want := "\x1b[1m" + escaped + "\x1b[0m\n" + escaped + "\none\ntwo\\x1b\n" + escaped + "  x\\ty\n"
	if err != nil || p.out.String() != want {
		t.Errorf("standard output: %q, %v", p.out.String(), err)
	}
	p.Note("%s", hostile)
	p.Warn("%s", hostile)
	if got := p.err.String(); got != escaped+"\n"+escaped+"\n" {
		t.Errorf("standard error: %q", got)
	}
}

func TestErrorsKeepOnlyTheProgramsLineBreaks(t *testing.T) {
	p := printer(t, output.Text, false)
	p.Fail(exit.Describe(fmt.Errorf("two faults:\n  %w", code.New(code.Conflict, "group %s", hostile)), exit.Reads))
	if got := p.err.String(); !strings.HasPrefix(got, "error: two faults:\n  ") || !strings.Contains(got, "group "+escaped+"\n") {
		t.Errorf("%q", got)
	}
}

func TestRawOutputIsNotEscaped(t *testing.T) {
	p := printer(t, output.Raw, false)
	err := errors.Join(p.Raw([]byte(hostile)), p.Line("%s\n", hostile), p.Flush())
	if got := p.out.String(); err != nil || got != hostile+"\n"+hostile+"\n\n" {
		t.Errorf("%q, %v", got, err)
	}
}
