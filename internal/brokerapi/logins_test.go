// SPDX-License-Identifier: Apache-2.0

package brokerapi

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"strings"
	"testing"
)

func TestParseSubject(t *testing.T) {
	for given, want := range map[string]string{
		"subject=cn = shop , O=Acme\r":     "CN=shop,O=Acme",
		`CN=M\C3\BCller\, Inc\ `:           `CN=Müller\, Inc\ `,
		"UID=1+CN=a,dc=org":                "CN=a+UID=1,DC=org",
		"1.2.840.113549.1.9.1=#1603614062": "emailAddress=a@b",
		"1.2.3=a\x1b":                      `1.2.3=a\1B`,
		"":                                 "", "shop": "", "/O=Acme/CN=shop": "", "CN=a,": "", `CN=a\`: "", `O="a"`: "", "CN=#00": "", `CN=\ff`: "",
		"CN=" + strings.Repeat("a", maxSubject): "",
	} {
		if got, err := ParseSubject(given); got != want || (err == nil) != (want != "") {
			t.Errorf("%.50q: got %q (%v), want %q", given, got, err, want)
		}
	}
}

func TestOrderIsUnclearOnlyWithoutALabel(t *testing.T) {
	for given, want := range map[string]bool{
		"O=Acme, CN=shop": true, "CN = shop, O = Acme": true,
		"subject=O=Acme, CN=shop": false, "O = Acme, CN = shop": false, "CN=shop,O=Acme": false, "CN = shop": false,
	} {
		if got := HasUnclearOrder(given); got != want {
			t.Errorf("%q: got %v", given, got)
		}
	}
}

// An operator can copy a subject from the log, and no value can pose as further attributes.
func FuzzSubjectRoundTrip(f *testing.F) {
	for _, seed := range []string{"shop", "a,O=Acme", "a+UID=1", " a ", "#1", `a\`, "ü\n"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		_, _ = ParseSubject(value) // must not panic
		cn := asn1.ObjectIdentifier{2, 5, 4, 3}
		raw, err := asn1.Marshal(pkix.RDNSequence{{{Type: cn, Value: "root"}}, {{Type: cn, Value: value}}})
		if err != nil || value == "" || len(value) > maxSubject/4 {
			t.Skip()
		}
		subject, err := SubjectOf(&x509.Certificate{RawSubject: raw})
		levels := splitUnescaped(subject, ',')
		if err != nil || len(levels) != 2 || levels[1] != "CN=root" {
			t.Fatalf("%q has the subject %q: %v", value, subject, err)
		}
		if parsed, err := ParseSubject(subject); parsed != subject {
			t.Errorf("%q is parsed as %q: %v", subject, parsed, err)
		}
	})
}

func TestIndexKeepsANameThatHasMoved(t *testing.T) {
	key := Key{Logins: Logins{Certificate: &Certificate{Subject: "CN=a"}}}
	index := LoginIndex{}
	index.Replace("old", Key{}, key)
	index.Replace("new", Key{}, key)
	index.Replace("old", key, Key{})
	if got := index[CertificateUser("CN=a")].KeyID; got != "new" {
		t.Errorf("the subject belongs to %q", got)
	}
}
