// SPDX-License-Identifier: Apache-2.0

package brokerapi

import (
	"crypto/x509"
	"net/url"
	"testing"
)

func TestSubjectAsToolsPrintItMatchesOrIsRefused(t *testing.T) {
	const shop, long, refused = "CN=shop,O=Acme", `emailAddress=a@b,CN=shop,OU=a+UID=1,O=Müller\, Inc.,C=DE`, ""
	for given, want := range map[string]string{
		"subject=O = Acme, CN = shop\n":         shop, // OpenSSL 1.1.1 to 3.1
		"subject=O=Acme, CN=shop\r\n":           shop, // from 3.2
		"        Subject: O = Acme, CN = shop":  shop, // -text
		"        Subject: O=Acme, CN=shop":      shop,
		"O = Acme, CN = shop":                   shop,
		"subject=CN = shop, O = Acme":           "O=Acme,CN=shop",
		"subject=CN = shop":                     "CN=shop",
		"subject=O=Acme , CN=shop":              `CN=shop,O=Acme\ `,
		`subject=O = "a, CN = b", CN = "#1+2 "`: `CN=\#1\+2\ ,O=a\, CN = b`,
		`subject=O = a\"b\\c, CN = shop`:        `CN=shop,O=a\"b\\c`,
		"subject=1.3.6.1.4.1.9 = x, CN = shop":  "CN=shop,1.3.6.1.4.1.9=x",
		"subject=C=DE, O=Acme, OU=a + UID=1":    "OU=a+UID=1,O=Acme,C=DE",
		"subject=O=Acme, Inc., CN=shop":         refused, // 3.2 does not escape the comma
		`subject=O="Acme", CN=shop`:             refused,
		"subject= /O=Acme/CN=shop":              refused, // 1.0
		`subject=O=M\xC3\xBCller, CN=shop`:      refused,
		"subject=\n    O=Acme\n    CN=shop":     refused,
		"subject=businessCategory = x, CN = a":  refused,
		"issuer=O = Acme, CN = shop":            refused,
		"subject=":                              refused,

		`subject=C = DE, O = "M\C3\BCller, Inc.", OU = a + UID = 1, CN = shop, emailAddress = a@b`: long,
		`subject=emailAddress=a@b,CN=shop,UID=1+OU=a,O=M\C3\BCller\, Inc.,C=DE`:                    long,

		// These matched in release 0.10.
		"subject=CN=shop,O=Acme":  shop,
		"subject= CN=shop,O=Acme": shop,
		"CN=shop, O=Acme":         shop,
		"CN = shop, O = Acme":     shop,
		"O=Acme, CN=shop":         "O=Acme,CN=shop",
	} {
		got, err := ParseSubject(given)
		if got != want || (err != nil) != (want == refused) {
			t.Errorf("%q: got %q (%v), want %q", given, got, err, want)
		}
		// The command line sends the result, which the control plane parses again.
		if again, _ := ParseSubject(got); again != got {
			t.Errorf("%q becomes %q, and then %q", given, got, again)
		}
	}
}

func TestCertificateWithoutASubjectHasOneAltName(t *testing.T) {
	empty := []byte{0x30, 0}
	spiffe := []*url.URL{{Scheme: "spiffe", Host: "acme", Path: "/shop"}, {Scheme: "spiffe", Host: "acme", Path: "/other"}}
	for want, cert := range map[string]*x509.Certificate{
		"URI:spiffe://acme/shop": {RawSubject: empty, URIs: spiffe, DNSNames: []string{"shop.acme"}},
		"DNS:shop.acme":          {RawSubject: empty, DNSNames: []string{"Shop.Acme", "other.acme"}},
		"":                       {RawSubject: empty, EmailAddresses: []string{"shop@acme"}},
	} {
		if got, err := SubjectOf(cert); got != want || (err != nil) != (want == "") {
			t.Errorf("got %q (%v), want %q", got, err, want)
		}
		if got, err := ParseSubject(want); got != want {
			t.Errorf("%q is parsed as %q: %v", want, got, err)
		}
	}
	for _, given := range []string{"DNS:", "DNS:a, DNS:b", "DNS:a,DNS:b", "DNS:a\x1b", "URI:shop"} {
		if got, err := ParseSubject(given); err == nil {
			t.Errorf("%q is accepted as %q", given, got)
		}
	}
}
