// SPDX-License-Identifier: Apache-2.0

package brokerapi

import (
	"cmp"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxSubject limits the text of a subject, in bytes.
const maxSubject = 1024

// attributeNames returns OpenSSL's names by OID. Stored subjects use them, so an entry must never be added
// or changed.
func attributeNames() map[string]string {
	return map[string]string{
		"2.5.4.3": "CN", "2.5.4.4": "SN", "2.5.4.5": "serialNumber", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST",
		"2.5.4.9": "street", "2.5.4.10": "O", "2.5.4.11": "OU", "2.5.4.12": "title", "2.5.4.17": "postalCode", "2.5.4.42": "GN",
		"0.9.2342.19200300.100.1.1": "UID", "0.9.2342.19200300.100.1.25": "DC", "1.2.840.113549.1.9.1": "emailAddress",
	}
}

// SubjectOf returns a certificate's subject in the notation of RFC 2253. [pkix.Name.String] would not do: it
// reorders attributes and drops repeated ones, so different subjects would share a text.
//
// If the subject is empty, SubjectOf returns an alternative name; see [IsAltName].
func SubjectOf(cert *x509.Certificate) (string, error) {
	var sequence pkix.RDNSequence
	if _, err := asn1.Unmarshal(cert.RawSubject, &sequence); err != nil {
		return "", fmt.Errorf("decode the certificate's subject: %w", err)
	}
	if len(sequence) == 0 {
		return altNameOf(cert)
	}
	names := attributeNames()
	var levels []string
	for _, set := range slices.Backward(sequence) {
		var attributes []string
		for _, a := range set {
			oid := a.Type.String()
			value, ok := a.Value.(string)
			if !ok {
				return "", fmt.Errorf("decode the certificate's subject: attribute %s is not text", oid)
			}
			attributes = append(attributes, cmp.Or(names[oid], oid)+"="+escapeValue(value))
		}
		slices.Sort(attributes)
		levels = append(levels, strings.Join(attributes, "+"))
	}
	return strings.Join(levels, ","), nil
}

// ParseSubject converts a subject to the form of [SubjectOf]. It takes the notation of RFC 2253, the lines that
// OpenSSL prints by default, and an alternative name. It ignores the case of attribute names, and spaces around
// separators.
func ParseSubject(text string) (string, error) {
	if len(text) > maxSubject {
		return "", fmt.Errorf("a subject can have at most %d bytes", maxSubject)
	}
	text = strings.TrimRight(text, "\r\n")
	if IsAltName(text) {
		return parseAltName(text)
	}
	notation, err := toRFC2253(text)
	if err != nil {
		return "", subjectError(text, err)
	}
	var levels []string
	for _, level := range splitUnescaped(notation, ',') {
		var attributes []string
		for _, given := range splitUnescaped(level, '+') {
			attribute, err := parseAttribute(given)
			if err != nil {
				return "", subjectError(text, err)
			}
			attributes = append(attributes, attribute)
		}
		slices.Sort(attributes)
		levels = append(levels, strings.Join(attributes, "+"))
	}
	return strings.Join(levels, ","), nil
}

func subjectError(text string, cause error) error {
	return fmt.Errorf("subject %.200q: %w; `openssl x509 -noout -subject -nameopt RFC2253,oid` prints a form that works, like CN=shop,O=Acme", text, cause)
}

// ReverseSubject returns a result of [SubjectOf] with its parts in the opposite order. That is another subject,
// but the usual mistake in a key that never matches.
func ReverseSubject(subject string) string {
	if IsAltName(subject) {
		return subject
	}
	levels := splitUnescaped(subject, ',')
	slices.Reverse(levels)
	return strings.Join(levels, ",")
}

func splitUnescaped(text string, separator byte) (parts []string) {
	start := 0
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '\\':
			i++
		case separator:
			parts = append(parts, text[start:i])
			start = i + 1
		}
	}
	return append(parts, text[start:])
}

func parseAttribute(text string) (string, error) {
	given, escaped, _ := strings.Cut(text, "=")
	given = strings.TrimSpace(given)
	value, err := unescapeValue(strings.TrimLeft(escaped, " "))
	if err != nil {
		return "", err
	}
	for oid, name := range attributeNames() {
		if given == oid || strings.EqualFold(given, name) {
			return name + "=" + escapeValue(value), nil
		}
	}
	oid, err := x509.ParseOID(given)
	if err != nil {
		return "", fmt.Errorf("%.40q is neither a known attribute nor an OID", given)
	}
	return oid.String() + "=" + escapeValue(value), nil
}

func unescapeValue(text string) (string, error) {
	if digits, ok := strings.CutPrefix(text, "#"); ok { // as Java and OpenSSL print the attributes that they lack
		var value string
		der, err := hex.DecodeString(strings.TrimSpace(digits))
		if err == nil {
			_, err = asn1.Unmarshal(der, &value)
		}
		if err != nil || value == "" {
			return "", errors.New("a value after # must be an ASN.1 string in hexadecimal")
		}
		return value, nil
	}
	var value []byte
	for strings.TrimLeft(text, " ") != "" {
		b, width := text[0], 1
		if b == '"' || text == `\` {
			return "", errors.New("a quote or backslash needs a backslash before it")
		}
		if b == '\\' {
			b, width = text[1], 2
			if decoded, err := hex.DecodeString(text[1:min(3, len(text))]); err == nil {
				b, width = decoded[0], 3
			}
		}
		value = append(value, b)
		text = text[width:]
	}
	if len(value) == 0 || !utf8.Valid(value) {
		return "", errors.New("each part must be ATTRIBUTE=VALUE, in UTF-8")
	}
	return string(value), nil
}

// escapeValue also escapes what a terminal would not print.
func escapeValue(value string) string {
	var out []byte
	for i, r := range value {
		switch {
		case !unicode.IsPrint(r):
			for _, b := range []byte(string(r)) {
				out = fmt.Appendf(out, `\%02X`, b)
			}
		case strings.ContainsRune(`,+"\<>;`, r), r == '#' && i == 0, r == ' ' && (i == 0 || i == len(value)-1):
			out = append(out, '\\', byte(r))
		default:
			out = utf8.AppendRune(out, r)
		}
	}
	return string(out)
}

// The prefixes of alternative names, as OpenSSL prints them. No subject begins with either.
const (
	uriPrefix = "URI:"
	dnsPrefix = "DNS:"
)

// IsAltName reports whether a key's subject is "URI:NAME" or "DNS:NAME". Such a key is for certificates whose own
// subject is empty, and whose first URI, or else first DNS name, is NAME. It needs format version 8.
func IsAltName(subject string) bool {
	return strings.HasPrefix(subject, uriPrefix) || strings.HasPrefix(subject, dnsPrefix)
}

// altNameOf returns only one name, so that a certificate has at most one key.
func altNameOf(cert *x509.Certificate) (string, error) {
	switch {
	case len(cert.URIs) > 0:
		return parseAltName(uriPrefix + cert.URIs[0].String())
	case len(cert.DNSNames) > 0:
		return parseAltName(dnsPrefix + cert.DNSNames[0])
	}
	return "", errors.New("the certificate has no subject, and neither a URI nor a DNS name that could stand for it")
}

func parseAltName(text string) (string, error) {
	name, isURI := strings.CutPrefix(text, uriPrefix)
	if !isURI {
		name = strings.TrimPrefix(text, dnsPrefix)
	}
	unprintable := func(r rune) bool { return r <= ' ' || r > '~' }
	if name == "" || strings.ContainsFunc(name, unprintable) || (!isURI && strings.Contains(name, ",")) {
		return "", fmt.Errorf("alternative name %.200q: want a single name in ASCII, without spaces", text)
	}
	if !isURI {
		return dnsPrefix + strings.ToLower(name), nil
	}
	uri, err := url.Parse(name)
	if err != nil || uri.Scheme == "" {
		return "", fmt.Errorf("alternative name %.200q: want a URI with a scheme, such as URI:spiffe://acme/shop", text)
	}
	return uriPrefix + uri.String(), nil
}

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
		if sign != firstSign || (quoted && sign == "=") {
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
