// SPDX-License-Identifier: Apache-2.0

package lines

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"errors"
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"margay.dev/internal/userinput"
	"margay.dev/wire/code"
)

// Mode selects how the input is divided into lines.
type Mode uint8

const (
	// Raw splits at \n and keeps every other byte. An empty line is an empty value.
	Raw Mode = iota
	// Text removes byte order marks, decodes UTF-16, accepts LF, CRLF or CR, and skips blank lines.
	// It refuses a line that fails [userinput.CheckLine].
	Text
	// Quoted is like Text, but a line break between double quotes does not end the line.
	Quoted
)

const byteOrderMark = "\ufeff"

// scanner reads numbered lines in a Mode.
type scanner struct {
	*splitter
	mode     Mode
	line     uint64 // lines read so far, including skipped ones
	wasUTF16 bool   // the input starts with a byte order mark of UTF-16
}

// newScanner may block until the first line has arrived.
func newScanner(in io.Reader, mode Mode, most int) *scanner {
	if mode == Raw {
		return &scanner{splitter: newSplitter(in, most)}
	}
	text, wasUTF16 := decode(in)
	s := newSplitter(text, most)
	// CR alone ends a line only in input without LF. Elsewhere it may be part of a value.
	for {
		_, err := s.r.Peek(s.r.Buffered() + 1)
		head, _ := s.r.Peek(s.r.Buffered())
		if bytes.IndexByte(head, '\n') >= 0 {
			break
		}
		if err != nil {
			if i := bytes.IndexByte(head, '\r'); i >= 0 && i < len(head)-1 {
				s.end = '\r'
			}
			break
		}
	}
	return &scanner{splitter: s, mode: mode, wasUTF16: wasUTF16}
}

// decode converts UTF-16 to UTF-8 if the input starts with its byte order mark. The reader that it
// returns repeats its first error, so peeking cannot swallow one.
func decode(in io.Reader) (text io.Reader, wasUTF16 bool) {
	r := bufio.NewReader(transform.NewReader(in, transform.Nop))
	// BOMOverride waits for three bytes, so it would hold back a first line of one character.
	if head, _ := r.Peek(2); !userinput.IsUTF16(head) {
		return r, false
	}
	return transform.NewReader(r, unicode.BOMOverride(transform.Nop)), true
}

// scan returns the next line. Its error is io.EOF after the last one.
func (s *scanner) scan() input {
	for {
		s.line++
		in := input{line: s.line}
		if in.text, in.err = s.next(); in.err != nil || s.mode == Raw {
			return in
		}
		if s.mode == Quoted {
			in.text, in.err = s.closeQuotes(in.text)
		}
		if err := userinput.CheckLine(in.text, s.wasUTF16); err != nil {
			in.err = code.New(code.BadRequest, "%w; save the input as UTF-8 text, or use --raw for binary data", err)
		}
		// Concatenated files have a byte order mark at the start of each part.
		in.text = bytes.TrimRight(bytes.TrimPrefix(in.text, []byte(byteOrderMark)), "\r")
		if in.err != nil || len(bytes.TrimSpace(in.text)) > 0 {
			return in
		}
	}
}

// closeQuotes appends lines to text until its double quotes are balanced.
func (s *scanner) closeQuotes(text []byte) ([]byte, error) {
	for quotes := bytes.Count(text, []byte{'"'}); quotes%2 == 1; {
		more, err := s.next()
		if errors.Is(err, io.EOF) || len(text)+len(more) >= s.most {
			err = code.New(code.BadRequest, `unclosed quote: put the field in quotes and write "" for a quote inside it`)
		}
		if err != nil {
			return nil, err
		}
		s.line++
		quotes += bytes.Count(more, []byte{'"'})
		text = append(append(text, '\n'), more...)
	}
	return text, nil
}

// Artifact names the trace of a text editor in a Raw line, or returns "" if there is none.
func Artifact(line []byte) string {
	switch {
	case userinput.IsUTF16(line):
		return "a UTF-16 byte order mark"
	case bytes.HasPrefix(line, []byte(byteOrderMark)):
		return "a byte order mark"
	case bytes.HasSuffix(line, []byte{'\r'}):
		return "a carriage return at the end of a line (CRLF)"
	}
	return ""
}

// Pair parses a Quoted line as a key and a value with RFC 4180 quoting. It ignores the empty columns
// that spreadsheets append, and returns [ErrSkip] for a row of empty cells.
func Pair(line []byte, separator rune) (key, value []byte, err error) {
	r := csv.NewReader(bytes.NewReader(line))
	r.Comma = separator
	fields, err := r.Read()
	if e, ok := errors.AsType[*csv.ParseError](err); ok {
		return nil, nil, code.New(code.BadRequest, "column %d: %w", e.Column, e.Err)
	} else if err != nil {
		return nil, nil, err
	}
	for len(fields) > 2 && fields[len(fields)-1] == "" {
		fields = fields[:len(fields)-1]
	}
	if len(fields) != 2 {
		return nil, nil, code.New(code.BadRequest, "want 2 fields separated by %q, found %d in %.60q; check --format", separator, len(fields), line)
	}
	if fields[0] == "" && fields[1] == "" {
		return nil, nil, ErrSkip
	}
	return []byte(fields[0]), []byte(fields[1]), nil
}
