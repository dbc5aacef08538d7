// SPDX-License-Identifier: Apache-2.0

package output

import (
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Names, ids and error messages come from other users, and must not move the cursor or forge a line.
// The printer therefore escapes every unprintable character in its arguments, as Go does in a string.
// Its own control characters pass because they follow a mark, which is random, so no user can send it.

// trust marks each ch in s.
func (p *Printer) trust(s, ch string) string { return strings.ReplaceAll(s, ch, p.mark+ch) }

// Lines returns s in a form whose line breaks the printer keeps. Use it for an argument that the
// program itself has laid out. The line breaks of a format string are always kept.
func (p *Printer) Lines(s string) string { return p.trust(s, "\n") }

// ClearScreen returns the text that clears a terminal.
func (p *Printer) ClearScreen() string { return p.trust("\x1b[H\x1b[2J", "\x1b") }

// sprintf formats text for a person.
func (p *Printer) sprintf(format string, args ...any) string {
	return p.escape(fmt.Sprintf(p.Lines(format), args...))
}

// escape escapes the unprintable characters that have no mark, except tabs, and removes the marks.
func (p *Printer) escape(s string) string {
	n := printablePrefix(s)
	if n == len(s) {
		return s
	}
	b := make([]byte, 0, len(s))
	for ; n < len(s); n = printablePrefix(s) {
		b, s = append(b, s[:n]...), s[n:]
		// A mark starts with an unprintable character, so no prefix has passed one.
		if rest, marked := strings.CutPrefix(s, p.mark); marked && rest != "" {
			b, s = append(b, rest[0]), rest[1:]
		} else {
			b, s = escapeFirst(b, s)
		}
	}
	return string(append(b, s...))
}

// result prepares a line or a cell for standard output. Programs read the other formats, so only text
// is escaped.
func (p *Printer) result(s string) string {
	if p.format == Text {
		return p.escape(s)
	}
	return strings.ReplaceAll(s, p.mark, "")
}

// cell is like result, but a tab would start a column.
func (p *Printer) cell(s string) string {
	if p.format != Text {
		return Column(p.result(s))
	}
	return p.result(strings.ReplaceAll(s, "\t", `\t`))
}

// The encodings of bytes inside JSON.
const (
	EncodingText   = "text"
	EncodingBase64 = "base64"
)

// Encode converts bytes to a string for JSON and returns its encoding. That is text for valid UTF-8
// and base64 otherwise, so that no byte is replaced.
func Encode(b []byte) (value, encoding string) {
	if utf8.Valid(b) {
		return string(b), EncodingText
	}
	return Base64(b), EncodingBase64
}

// Base64 encodes bytes as [Encode] does those that are not UTF-8.
func Base64(b []byte) string { return base64.StdEncoding.EncodeToString(b) }

// Column quotes a text if it would add a column or a row to output that tabs and line breaks separate.
func Column(s string) string {
	if strings.ContainsAny(s, "\t\n\r") {
		return strconv.Quote(s)
	}
	return s
}

// Show formats bytes as one line for a person. It quotes them if they contain control characters or
// invalid UTF-8, because a record is untrusted and must not move the cursor or set the window's
// title.
func Show(b []byte) string {
	s := string(b)
	switch {
	case printablePrefix(s) == len(s):
		return s
	case utf8.ValidString(s):
		return quoteText(s)
	}
	return strconv.Quote(s)
}
