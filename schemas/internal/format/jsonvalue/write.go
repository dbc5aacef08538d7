// SPDX-License-Identifier: Apache-2.0

package jsonvalue

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// isControl reports whether r could move a terminal's cursor or reorder its text. Normal forms use
// it, so the set must not change.
func isControl(r rune) bool {
	switch {
	case r < 0x20, 0x7f <= r && r <= 0x9f:
		return true
	case r == 0x061c, r == 0x200e, r == 0x200f: // marks of direction
		return true
	case 0x2028 <= r && r <= 0x202e, 0x2066 <= r && r <= 0x2069: // separators, overrides, isolates
		return true
	}
	return false
}

// AppendRune appends one character of a JSON string.
func AppendRune(dst []byte, r rune) []byte {
	const hex = "0123456789abcdef"
	switch {
	case r == '"' || r == '\\':
		return append(dst, '\\', byte(r))
	case r == '\n':
		return append(dst, `\n`...)
	case r == '\t':
		return append(dst, `\t`...)
	case isControl(r):
		return append(dst, '\\', 'u', hex[r>>12], hex[r>>8&15], hex[r>>4&15], hex[r&15])
	}
	return utf8.AppendRune(dst, r)
}

// AppendString appends UTF-8 text as a JSON string.
func AppendString(dst, text []byte) []byte {
	dst = append(dst, '"')
	start := 0
	for i := 0; i < len(text); {
		if c := text[i]; 0x20 <= c && c < 0x7f && c != '"' && c != '\\' {
			i++
			continue
		}
		r, size := utf8.DecodeRune(text[i:])
		dst = AppendRune(append(dst, text[start:i]...), r)
		i += size
		start = i
	}
	return append(append(dst, text[start:]...), '"')
}

// AppendLine appends a valid JSON document without its white space, and escapes the control
// characters that JSON allows in a string. It keeps the order of members and the text of numbers.
func AppendLine(dst, text []byte) []byte {
	for i := 0; i < len(text); i++ {
		switch c := text[i]; c {
		case ' ', '\t', '\r', '\n':
		case '"':
			end := ClosingQuote(text, i)
			dst = appendEscaped(dst, text[i:end+1])
			i = end
		default:
			dst = append(dst, c)
		}
	}
	return dst
}

func appendEscaped(dst, text []byte) []byte {
	for _, r := range string(text) {
		if isControl(r) {
			dst = AppendRune(dst, r)
		} else {
			dst = utf8.AppendRune(dst, r)
		}
	}
	return dst
}

// Printable returns a message as one line of bounded length, without control characters.
func Printable(message string) string {
	return string(appendEscaped(nil, fmt.Appendf(nil, "%.2000s", message)))
}

// Canonical returns a value from [Parse] in the one spelling that all equal values share. Stored
// fingerprints depend on every byte of it.
func Canonical(value any) string { return string(appendCanonical(nil, value)) }

func appendCanonical(dst []byte, value any) []byte {
	switch v := value.(type) {
	case nil:
		return append(dst, "null"...)
	case bool:
		return strconv.AppendBool(dst, v)
	case string:
		return AppendString(dst, []byte(v))
	case json.Number:
		return appendNumber(dst, v)
	case []any:
		dst = append(dst, '[')
		for i, item := range v {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = appendCanonical(dst, item)
		}
		return append(dst, ']')
	case map[string]any:
		dst = append(dst, '{')
		for i, key := range slices.Sorted(maps.Keys(v)) {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = append(AppendString(dst, []byte(key)), ':')
			dst = appendCanonical(dst, v[key])
		}
		return append(dst, '}')
	}
	panic(fmt.Sprintf("jsonvalue: %T is not a JSON value", value))
}

// appendNumber writes 1, 1.0 and 1e0 alike, because JavaScript clients cannot keep them apart.
func appendNumber(dst []byte, number json.Number) []byte {
	digits, exponent := Decimal(number)
	if 0 <= exponent && exponent <= 20 {
		return append(dst, digits+strings.Repeat("0", exponent)...)
	}
	return fmt.Appendf(dst, "%se%d", digits, exponent)
}
