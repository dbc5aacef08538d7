// SPDX-License-Identifier: Apache-2.0

package control

import (
	"fmt"
	"strings"

	"margay.dev/wire/topic"
)

// WarningHeader has the first of [KeyFilter.WildcardWarnings] in the response to a change of a group's
// settings, which has no body.
const WarningHeader = "Margay-Warning"

// The console has the same rules, in gateway/web/src/text/wildcards.ts.

// WildcardWarnings describes each part of a filter that seems to use a wildcard which is none there, such
// as * or >. Such a part is valid, because a key may contain any character. f may be nil.
func (f *KeyFilter) WildcardWarnings() (warnings []string) {
	if f == nil {
		return nil
	}
	check := func(kind string, parts []string, ordinary string) {
		for _, text := range parts {
			if c := falseWildcard(text, ordinary); c != "" {
				warnings = append(warnings, fmt.Sprintf("in the %s %q, %s is an ordinary character, not a wildcard; %s", kind, text, c, suggestSelector(text)))
			}
		}
	}
	check("key", f.Keys, ">#+")
	check("prefix", f.Prefixes, ">#+")
	check("pattern", f.Patterns, ">")
	return warnings
}

// CheckWildcards returns an error with advice if a pattern is invalid because it has a wildcard between
// dots, as in RabbitMQ's orders.#. It ignores other faults. f may be nil.
func (f *KeyFilter) CheckWildcards() error {
	if f == nil {
		return nil
	}
	for _, p := range f.Patterns {
		if err := topic.Validate(p); err != nil && strings.Contains(p, ".") && falseWildcard(p, "#+") != "" {
			return fmt.Errorf("the filter's %w; %s", err, suggestSelector(p))
		}
	}
	return nil
}

// falseWildcard returns a * anywhere in text, or else one of the ordinary characters that is a whole word,
// or else "". A character inside a word, as in #general or c++, is rarely meant as a wildcard.
func falseWildcard(text, ordinary string) string {
	if strings.Contains(text, "*") {
		return "*"
	}
	for word := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == '/' || r == '.' }) {
		if len(word) == 1 && strings.Contains(ordinary, word) {
			return word
		}
	}
	return ""
}

// suggestSelector suggests a part that selects what another system would select by text.
func suggestSelector(text string) string {
	pattern := strings.NewReplacer("**", "#", "*", "+", ">", "#").Replace(text)
	if topic.Validate(pattern) == nil {
		return fmt.Sprintf("did you mean the pattern %q?", pattern)
	}
	// Keys with dots have only one level, so no pattern can select among them.
	if prefix := strings.TrimRight(pattern, "+#"); prefix != "" && !strings.ContainsAny(prefix, "+#") {
		return fmt.Sprintf("did you mean the prefix %q?", prefix)
	}
	return "a pattern separates levels with /, where + matches one level and a final # the rest"
}
