// SPDX-License-Identifier: Apache-2.0

package brokerapi

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"strings"
)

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
	if name == "" || strings.ContainsFunc(name, unprintable) || !isURI && strings.Contains(name, ",") {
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
