// SPDX-License-Identifier: Apache-2.0

// Package yamltext prepares files that people write for the YAML parser, and explains the parser's
// errors. Contexts, configuration files and manifests share it.
//
// This package is not an API: it changes freely between releases.
package yamltext

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// jsonToken matches a string of valid JSON with the colon that may follow it, or a tab.
var jsonToken = regexp.MustCompile(`"(?:[^"\\]|\\.)*"(?:\s*:)?|\t`)

// lineStart matches a line up to its value.
var lineStart = regexp.MustCompile(`(?m)^[ \x{a0}-]*(?:\w+:[ \x{a0}]+)?`)

// Normalize converts a file to UTF-8 without a byte order mark. If it is valid JSON, Normalize
// rewrites what the YAML parser would refuse, such as \/ and surrogate pairs. Otherwise it replaces
// no-break spaces before keys and values, which web pages insert. Lines keep their numbers.
func Normalize(file []byte) []byte {
	text := bytes.TrimPrefix(fromUTF16(file), []byte("\ufeff"))
	if !json.Valid(text) || !utf8.Valid(text) {
		return lineStart.ReplaceAllFunc(text, func(start []byte) []byte {
			return bytes.ReplaceAll(start, []byte("\u00a0"), []byte(" "))
		})
	}
	return jsonToken.ReplaceAllFunc(text, func(token []byte) []byte {
		end := bytes.LastIndexByte(token, '"') + 1
		var s string
		if json.Unmarshal(token[:end], &s) != nil {
			return []byte(" ")
		}
		out := strconv.AppendQuoteToASCII(nil, s)
		if end < len(token) { // YAML wants the colon on the key's line
			out = append(append(out, ": "...), strings.Repeat("\n", bytes.Count(token[end:], []byte("\n")))...)
		}
		return out
	})
}

func fromUTF16(file []byte) []byte {
	var order binary.ByteOrder
	switch {
	case len(file)%2 != 0:
		return file
	case bytes.HasPrefix(file, []byte{0xff, 0xfe}):
		order = binary.LittleEndian
	case bytes.HasPrefix(file, []byte{0xfe, 0xff}):
		order = binary.BigEndian
	default:
		return file
	}
	units := make([]uint16, len(file)/2)
	for i := range units {
		units[i] = order.Uint16(file[2*i:])
	}
	return []byte(string(utf16.Decode(units)))
}

// Error is a syntax error in a file. It quotes no values, which may be secrets.
type Error struct {
	Line    int // from 1, or 0 if unknown
	Message string
}

func (e *Error) Error() string {
	if e.Line == 0 {
		return e.Message
	}
	return fmt.Sprintf("line %d: %s", e.Line, e.Message)
}

var (
	parserError = regexp.MustCompile(`^yaml: (?:unmarshal errors:\s*)?(?:line (\d+): )?(.*)`)
	repeatedKey = regexp.MustCompile(`^mapping key (".*") already defined at line (\d+)`)
	// plainWords translates the parser's messages, by a part of each.
	plainWords = [][2]string{
		{"mapping values are not allowed", `unexpected ":": check the indentation, and put a value that contains ": " in quotes`},
		{"expected key", "the keys that follow are not indented alike, or a quoted value has text after it"},
		{"expected '-' indicator", `the list items that follow are not indented alike, or one lacks its "- "`},
		{"entries are not allowed", `a list item must begin on a line of its own; put a value that begins with "- " in quotes`},
		{"expected ':'", `want "key: value", with a space after the colon`},
		{"expected ',' or ']'", `a list in brackets lacks a comma or its closing "]"`},
		{"expected ',' or '}'", `fields in braces lack a comma or their closing "}"`},
		{"expected node content", "a value is missing, or a bracket is not closed"},
		{"expected <document start>", `there is text after the end of the document; separate documents with a line of "---"`},
		{"unexpected end of stream", "a quote is not closed"},
		{"unexpected document indicator", "a quote is not closed"},
		{"escape", `a backslash in double quotes begins an escape: write \\, or use single quotes`},
		{"hexdecimal", `a backslash in double quotes begins an escape: write \\, or use single quotes`},
		{"cannot start any token", "put a value that begins with @, % or ` in quotes"},
		{"alphabetic or numeric character", "put a value that begins with * or & in quotes"},
		{"unknown anchor", "an alias has no anchor; put a value that begins with * in quotes"},
		{"control characters", "the file contains control characters: save it as plain text in UTF-8"},
	}
)

// Explain converts an error that the YAML parser returned for text, which [Normalize] returned.
func Explain(text []byte, err error) *Error {
	m := parserError.FindStringSubmatch(err.Error())
	if m == nil {
		return &Error{Message: err.Error()}
	}
	line, _ := strconv.Atoi(m[1]) // 0 if the error has no line
	if key := repeatedKey.FindStringSubmatch(m[2]); key != nil {
		return &Error{line, fmt.Sprintf("%s is already defined at line %s", key[1], key[2])}
	}
	// The parser reports a line at or before the fault.
	for i, l := range bytes.Split(text, []byte("\n")) {
		indent := l[:len(l)-len(bytes.TrimLeft(l, " \t-"))]
		switch {
		case !utf8.Valid(l):
			return &Error{i + 1, "the text is not valid UTF-8: save the file in that encoding"}
		case bytes.HasPrefix(l, []byte("```")):
			return &Error{i + 1, "remove the Markdown code fence"}
		case bytes.HasPrefix(l[len(indent):], []byte("//")):
			return &Error{i + 1, "a comment must begin with #"}
		case i+1 >= line && bytes.ContainsRune(indent, '\t') && (i <= line || strings.Contains(m[2], "tab character")):
			return &Error{i + 1, "the line is indented with a tab: use spaces"}
		}
	}
	for _, words := range plainWords {
		if strings.Contains(m[2], words[0]) {
			return &Error{line, words[1]}
		}
	}
	return &Error{line, m[2]}
}
