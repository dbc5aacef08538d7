// SPDX-License-Identifier: Apache-2.0

package output

import (
	"encoding/base64"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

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
	if !utf8.ValidString(s) {
		return strconv.Quote(s)
	}
	for _, r := range s {
		if !unicode.IsPrint(r) && r != '\t' {
			return strconv.Quote(s)
		}
	}
	return s
}
