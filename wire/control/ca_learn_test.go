// SPDX-License-Identifier: Apache-2.0

package control

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"strings"
	"testing"
)

func TestClientAddsOnlyTheNewestCAOfItsOwnCluster(t *testing.T) {
	// The letter is the cluster, and the digit the generation.
	parse := func(names string) (all []*x509.Certificate) {
		for name := range strings.FieldsSeq(names) {
			all = append(all, &x509.Certificate{Raw: []byte(name), Subject: pkix.Name{CommonName: name[:1], SerialNumber: name[1:]}})
		}
		return all
	}
	for name, c := range map[string]struct{ have, listed, want string }{
		"a rotation begins":           {"a", "a2 a", "a2 a"},
		"it ends":                     {"a2 a", "a2", "a2"},
		"the operator's CA stays":     {"x a2 a", "a2", "x a2"},
		"nothing has changed":         {"a2 a", "a2 a", ""},
		"an instance missed the end":  {"a2", "a2 a", ""},
		"an instance missed the next": {"a3 a2", "a2", ""},
		"another cluster":             {"x", "a2 a", ""},
		"the system's roots":          {"", "a2 a", ""},
		"a malformed list":            {"a", "", ""},
	} {
		var got []string
		for _, ca := range mergeCAs(parse(c.have), parse(c.listed)) {
			got = append(got, string(ca.Raw))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
