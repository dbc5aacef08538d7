// SPDX-License-Identifier: Apache-2.0

package listeners

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"testing"
)

func TestNoClientCAIsSkipped(t *testing.T) {
	public, private, _ := ed25519.GenerateKey(nil)
	root := &x509.Certificate{Subject: pkix.Name{CommonName: "ca"}, IsCA: true, BasicConstraintsValid: true}
	encode := func(c *x509.Certificate) string {
		der, err := x509.CreateCertificate(rand.Reader, c, root, public, private)
		if err != nil {
			t.Fatal(err)
		}
		return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	}
	ca, leaf := encode(root), encode(&x509.Certificate{Subject: pkix.Name{CommonName: "shop"}})
	for text, want := range map[string]int{ca + "\ufeff" + ca: 2, ca[:100] + "\n" + ca: 0, ca + leaf: 0, "": 0} {
		if got, err := parseCAs([]byte(text)); len(got) != want || (err == nil) != (want > 0) {
			t.Errorf("got %d CAs (%v), want %d from\n%s", len(got), err, want, text)
		}
	}
}
