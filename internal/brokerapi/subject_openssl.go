// SPDX-License-Identifier: Apache-2.0

package brokerapi

import (
	"errors"
	"regexp"
	"slices"
	"strings"
)

// A subject is a sequence, and tools print it in opposite orders. These are all one subject:
//
//	subject=O = Acme, CN = shop    OpenSSL 1.1.1 to 3.1; "Subject: " with -text
//	subject=O=Acme, CN=shop        OpenSSL from 3.2
//	subject=CN=shop,O=Acme         OpenSSL with -nameopt RFC2253
//	CN=shop, O=Acme                keytool, and most people
//
// Only OpenSSL's label tells the second form from the last.

var (
	// printedPart matches an attribute, its equals sign, its value and the separator after it.
	printedPart = regexp.MustCompile(`^([A-Za-z0-9.]+)( = |=)("(?:[^"\\]|\\.)*"|(?:[^",+\\]|\\.)+?)(, | \+ |$)`)
	// printedRoot matches OpenSSL's spaces after an attribute that begins a subject, and so ends RFC 2253's text.
	printedRoot = regexp.MustCompile(`^(C|ST|L|O|DC) = `)
	// knownEscapes matches a value without the escapes \xC3 and \U0410 of old releases of OpenSSL.
	knownEscapes = regexp.MustCompile(`^(?:[^\\]|\\[[:xdigit:]]{2}|\\[^[:alnum:]])*$`)
)

// toRFC2253 removes OpenSSL's label, and converts a subject in its default notation. It leaves others as they are.
func toRFC2253(text string) (string, error) {
	if strings.Contains(text, "\n") {
		return "", errors.New("it has several lines")
	}
	text, levels := splitPrinted(text)
	if levels == nil {
		return text, nil
	}
	if !knownEscapes.MatchString(text) {
		return "", errors.New("it has an unknown escape")
	}
	slices.Reverse(levels)
	return strings.Join(levels, ","), nil
}

// HasUnclearOrder reports whether [ParseSubject] reads text in the order of RFC 2253, although it could also be
// OpenSSL's default notation without the label.
func HasUnclearOrder(text string) bool {
	text, levels := splitPrinted(text)
	return levels == nil && len(printedLevels(text)) > 1
}

// splitPrinted returns text without its label, and its levels if it is in OpenSSL's default notation.
func splitPrinted(text string) (bare string, levels []string) {
	bare = strings.TrimLeft(text, " \t")
	bare, labelled := strings.CutPrefix(bare, "subject=")
	if !labelled {
		bare, labelled = strings.CutPrefix(bare, "Subject:")
	}
	bare = strings.TrimLeft(bare, " ")
	// A text that may be meant in the order of RFC 2253 is read in that order, as stored subjects were.
	if !labelled && !printedRoot.MatchString(bare) {
		return bare, nil
	}
	return bare, printedLevels(bare)
}

// printedLevels returns the levels of a text in their given order, each in the notation of RFC 2253. The result is
// nil unless the text has exactly OpenSSL's spacing.
func printedLevels(text string) (levels []string) {
	var level []string
	var firstSign string
	for text = strings.TrimSpace(text); text != ""; {
		m := printedPart.FindStringSubmatch(text)
		if m == nil {
			return nil
		}
		name, sign, value, separator := m[1], m[2], m[3], m[4]
		if firstSign == "" {
			firstSign = sign
		}
		// Only the notation with spaces adds quotes. In the other, they would be part of the value.
		quoted := value[0] == '"'
		if sign != firstSign || quoted && sign == "=" {
			return nil
		}
		level = append(level, name+"="+escapePrinted(value, quoted))
		if separator != " + " {
			levels = append(levels, strings.Join(level, "+"))
			level = nil
		}
		text = text[len(m[0]):]
	}
	return levels
}

// escapePrinted escapes what RFC 2253 would take for syntax in a printed value, and keeps the value's own escapes.
func escapePrinted(value string, quoted bool) string {
	special := " "
	if quoted {
		value, special = value[1:len(value)-1], " ,+#"
	}
	var out []byte
	for i := 0; i < len(value); i++ {
		switch {
		case value[i] == '\\': // printedPart ensures that a byte follows
			out = append(out, '\\')
			i++
		case strings.IndexByte(special, value[i]) >= 0:
			out = append(out, '\\')
		}
		out = append(out, value[i])
	}
	return string(out)
}
