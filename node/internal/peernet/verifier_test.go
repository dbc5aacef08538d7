// SPDX-License-Identifier: Apache-2.0

package peernet

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"testing"

	"margay.dev/controlplane/identity"
)

func TestReplicationNeedsTheKeyThatTheCatalogLists(t *testing.T) {
	cert := func(name, key string) *x509.Certificate {
		return &x509.Certificate{Subject: pkix.Name{CommonName: name}, RawSubjectPublicKeyInfo: []byte(key)}
	}
	v := new(Verifier)
	c := v.AddTo(&tls.Config{})
	expect := func(want bool, name, key string) {
		t.Helper()
		if err := c.VerifyConnection(tls.ConnectionState{PeerCertificates: []*x509.Certificate{cert(name, key)}}); (err == nil) != want {
			t.Errorf("broker %s with the key %q: %v", name, key, err)
		}
	}
	expect(false, "a", "admitted") // the catalog is not loaded
	keys := map[string]string{"a": identity.PublicKey(cert("a", "admitted")), "unrecorded": ""}
	v.Set(VerifyBroker(func(node string) (string, bool) {
		key, ok := keys[node]
		return key, ok
	}))
	expect(true, "a", "admitted")
	expect(false, "a", "another")
	expect(true, "unrecorded", "any")
	expect(false, "removed", "admitted")
}
