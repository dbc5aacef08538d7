// SPDX-License-Identifier: Apache-2.0

package lines

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
)

func TestOnlyRawLinesMayBeBinary(t *testing.T) {
	for text, want := range map[string]string{
		"a\ncaf\xe9\n":                      "line 2: bad_request: the text is not UTF-8",
		"a\x00\r\x00\n\x00":                 "line 1: bad_request: found a NUL byte",
		"\x00a\x00\n":                       "line 1: bad_request: found a NUL byte",
		"\xff\xfea\x00\n\x00\x3d\xd8\n\x00": "line 2: bad_request: the UTF-16 text has a damaged character",
		"\xff\xfea\x00\n\x00b":              "line 2: bad_request: the UTF-16 text has a damaged character",
		"\ufffd\n":                          "line 2: EOF",
	} {
		for mode, want := range map[Mode]string{Raw: "EOF", Text: want, Quoted: want} {
			s := newScanner(strings.NewReader(text), mode, 100)
			last := s.scan()
			for last.err == nil {
				last = s.scan()
			}
			if got := fmt.Sprintf("line %d: %v", last.line, last.err); !strings.Contains(got, want) {
				t.Errorf("%q in mode %d: got %q, want %q", text, mode, got, want)
			}
		}
	}
}

func TestShortFirstLineDoesNotWaitForTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		go func() { _, _ = io.WriteString(w, "a\n") }()
		if got := newScanner(r, Text, 100).scan(); string(got.text) != "a" || got.err != nil {
			t.Errorf("got %q, %v", got.text, got.err)
		}
	})
}
