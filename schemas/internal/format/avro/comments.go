// SPDX-License-Identifier: Apache-2.0

package avro

import (
	"bytes"
	"strings"

	"margay.dev/schemas/internal/format/jsonvalue"
)

// WithoutComments replaces the comments that Java's parser accepts by spaces, so that lines and
// columns stay the same. It keeps a comment that does not end, which is then an error of syntax.
func WithoutComments(source string) string {
	if !strings.Contains(source, "//") && !strings.Contains(source, "/*") {
		return source
	}
	text := []byte(source)
	out := make([]byte, 0, len(text))
	for i := 0; i < len(text); {
		end := i + 1
		switch rest := text[i:]; {
		case rest[0] == '"':
			end = min(jsonvalue.ClosingQuote(text, i)+1, len(text))
			out = append(out, text[i:end]...)
		case bytes.HasPrefix(rest, []byte("//")):
			end = len(text)
			if length := bytes.IndexAny(rest, "\r\n"); length >= 0 {
				end = i + length
			}
			out = appendBlanks(out, source[i:end])
		case bytes.HasPrefix(rest, []byte("/*")):
			length := bytes.Index(rest[2:], []byte("*/"))
			if length < 0 {
				return string(append(out, rest...))
			}
			end = i + length + len("/**/")
			out = appendBlanks(out, source[i:end])
		default:
			out = append(out, rest[0])
		}
		i = end
	}
	return string(out)
}

func appendBlanks(out []byte, comment string) []byte {
	for _, r := range comment {
		if r != '\n' && r != '\r' {
			r = ' '
		}
		out = append(out, byte(r))
	}
	return out
}
