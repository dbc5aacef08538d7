// SPDX-License-Identifier: Apache-2.0

package jsontext

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
)

// ParseRecord is like [Parse], and also refuses what the value would lose: all but the last of the
// members with one name, and half of a surrogate pair.
func ParseRecord(text []byte, maxDepth int) (any, error) {
	value, err := Parse(text, maxDepth)
	if err != nil {
		return nil, err
	}
	var open []map[string]bool // names so far in each enclosing object
	var start, end int         // quotes of the latest string
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '{':
			open = append(open, map[string]bool{})
		case '}':
			open = open[:len(open)-1]
		case '"':
			start, end = i, ClosingQuote(text, i)
			if hasLoneSurrogate(text[start:end]) {
				return nil, ErrorAt(text, start, "the string has half of a surrogate pair")
			}
			i = end
		case ':':
			name, names := unquote(text[start:end+1]), open[len(open)-1]
			if names[name] {
				return nil, ErrorAt(text, start, fmt.Sprintf("the object has two members named %.80q", name))
			}
			names[name] = true
		}
	}
	return value, nil
}

func unquote(quoted []byte) string {
	name := string(quoted[1 : len(quoted)-1])
	if bytes.IndexByte(quoted, '\\') >= 0 {
		_ = json.Unmarshal(quoted, &name) // Parse has accepted it
	}
	return name
}

// wholeEscape matches a surrogate pair, and the start of any escape that is not a surrogate.
var wholeEscape = regexp.MustCompile(`(?i)\\(ud[89ab]..\\ud[c-f]|ud[0-7]|u[^d]|[^u])`)

func hasLoneSurrogate(quoted []byte) bool {
	if !bytes.Contains(quoted, []byte(`\ud`)) && !bytes.Contains(quoted, []byte(`\uD`)) {
		return false
	}
	return bytes.IndexByte(wholeEscape.ReplaceAll(quoted, nil), '\\') >= 0
}
