// SPDX-License-Identifier: Apache-2.0

package api

import (
	"strconv"
	"strings"
	"unicode"
)

// labelOf returns the label for a name that a client chose. A name with unprintable characters is
// quoted, because the exposition format would pass most of them on.
func labelOf(name string) string {
	if needsQuotes(name) {
		return strconv.Quote(name)
	}
	return name
}

// needsQuotes is also true for a name that is the label of another. Two series with the same labels
// would fail the whole scrape.
func needsQuotes(name string) bool {
	if strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return true
	}
	inner, err := strconv.Unquote(name)
	return err == nil && needsQuotes(inner)
}
