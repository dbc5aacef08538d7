// SPDX-License-Identifier: Apache-2.0

package human

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"
)

// FirstFew joins up to three texts and counts the others.
func FirstFew(texts []string) string {
	const shown = 3
	if len(texts) > shown {
		texts = append(texts[:shown:shown], fmt.Sprintf("and %d more", len(texts)-shown))
	}
	return strings.Join(texts, "; ")
}

// Printable quotes a text from a Kafka client if it could disturb a terminal or a table.
func Printable(s string) string {
	if strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return strconv.Quote(s)
	}
	return s
}

// Pasted returns key if it is safe to paste into a shell, and otherwise a placeholder.
func Pasted(key string) string {
	if strings.ContainsFunc(key, func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("/._-:@", r)
	}) || strings.HasPrefix(key, "-") {
		return "KEY"
	}
	return key
}
