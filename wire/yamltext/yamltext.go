// SPDX-License-Identifier: Apache-2.0

// Package yamltext prepares files that people write for the YAML parser, and bounds what it builds.
// Contexts, configuration files and manifests share it.
//
// This package is not an API: it changes freely between releases.
package yamltext

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// jsonToken matches a string of valid JSON with the colon that may follow it, or a tab.
var jsonToken = regexp.MustCompile(`"(?:[^"\\]|\\.)*"(?:\s*:)?|\t`)

// lineStart matches a line up to its value.
var lineStart = regexp.MustCompile(`(?m)^[ \x{a0}-]*(?:\w+:[ \x{a0}]+)?`)

// Normalize prepares UTF-8 text for the YAML parser. If the text is valid JSON, Normalize rewrites
// what the parser would refuse, such as \/ and surrogate pairs. Otherwise it replaces no-break spaces
// before keys and values, which web pages insert. Lines keep their numbers.
func Normalize(text []byte) []byte {
	if !json.Valid(text) {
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

// Decode returns a file as UTF-8 without a byte order mark, by the rules of userinput.DecodeText. Only
// contexts use it: applications read them, and should not have to download golang.org/x/text.
func Decode(file []byte) ([]byte, error) {
	switch {
	case bytes.HasPrefix(file, []byte("\xff\xfe")):
		file = fromUTF16(file, binary.LittleEndian)
	case bytes.HasPrefix(file, []byte("\xfe\xff")):
		file = fromUTF16(file, binary.BigEndian)
	}
	if !utf8.Valid(file) || bytes.IndexByte(file, 0) >= 0 {
		return nil, errors.New("the file is neither UTF-8 text nor UTF-16 with a byte order mark; save it as UTF-8 text")
	}
	return bytes.TrimPrefix(file, []byte("\ufeff")), nil
}

// fromUTF16 returns a damaged file unchanged. Its byte order mark is then not valid UTF-8.
func fromUTF16(file []byte, order binary.ByteOrder) []byte {
	units := make([]uint16, len(file)/2)
	for i := range units {
		units[i] = order.Uint16(file[2*i:])
	}
	runes := utf16.Decode(units)
	if len(file)%2 != 0 || slices.Contains(runes, utf8.RuneError) {
		return file
	}
	return []byte(string(runes))
}
