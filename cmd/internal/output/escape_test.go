// SPDX-License-Identifier: Apache-2.0

package output_test

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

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

// checkEscapes compares Show and Line with plain statements of their rules.
func checkEscapes(t *testing.T, p *harness, text string) {
	t.Helper()
	var want strings.Builder
	for rest := text; rest != ""; {
		r, size := utf8.DecodeRuneInString(rest)
		char := rest[:size]
		if !utf8.ValidString(char) || (!unicode.IsPrint(r) && r != '\t') {
			char = strings.Trim(strconv.Quote(char), `"`)
		}
		want.WriteString(char)
		rest = rest[size:]
	}
	p.out.Reset()
	err := errors.Join(p.Line("%s%s", text, p.Bold(text)), p.Flush())
	if got := p.out.String(); err != nil || got != fmt.Sprintf("%s\x1b[1m%[1]s\x1b[0m\n", &want) {
		t.Fatalf("Line(%+q) wrote %+q, %v; want each half as %+q", text, got, err, &want)
	}
	shown := text
	if want.String() != text {
		shown = strconv.Quote(text)
	}
	if got := output.Show([]byte(text)); got != shown {
		t.Fatalf("Show(%+q) = %+q, want %+q", text, got, shown)
	}
}

func TestEveryCharacterIsEscapedUnlessPrintable(t *testing.T) {
	p := printer(t, output.Text, true)
	const together = 64
	for first := rune(0); first <= unicode.MaxRune; first += together {
		var printable, all []rune
		for r := first; r < first+together; r++ {
			if all = append(all, r); unicode.IsPrint(r) {
				printable = append(printable, r)
			}
		}
		checkEscapes(t, p, string(printable))
		checkEscapes(t, p, string(all))
	}
}

func FuzzEscapes(f *testing.F) {
	for _, seed := range []string{
		"", hostile, "\t\"\\", "\t\"\\\n", "\ufffd", "\ufffd\n", "\xef\xbf", "語\xe8\xaa", "\xed\xa0\x80", "\xc2", "\x9b",
		"\x7f", "\x00\x1b", "\u00a0", "\u00ad", "a\u2028", "👩\u200d💻", "\U0010ffff", "\xf4\x90\x80\x80",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) { checkEscapes(t, printer(t, output.Text, true), text) })
}

// BenchmarkLine prints values as the commands that read records do.
func BenchmarkLine(b *testing.B) {
	for _, unit := range []struct{ name, text string }{
		{"ascii", "The quick brown fox. "},
		{"scripts", "日本語の文、Привет, мир 🙂 "},
		{"lines", "日本語の文、Привет, \"мир\" 🙂\n"},
		{"binary", "\x00\x93a\xff\x10\xc8Z"},
	} {
		b.Run(unit.name, func(b *testing.B) {
			value := []byte(strings.Repeat(unit.text, 100_000/len(unit.text)))
			p := output.NewPrinter(output.Text, output.Streams{Out: io.Discard})
			defer p.Close()
			b.SetBytes(int64(len(value)))
			for b.Loop() {
				_ = p.Line("%s", output.Show(value))
			}
		})
	}
}
