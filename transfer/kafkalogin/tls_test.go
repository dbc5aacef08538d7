// SPDX-License-Identifier: Apache-2.0

package kafkalogin

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"strings"
	"testing"
)

// trusting writes a certificate and its key, and returns the settings that present and trust it.
func (d directory) trusting(c *x509.Certificate, key any) string {
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})
	d.write("both.pem", append(certificate, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))})...))
	return secure + "ssl.truststore.location=both.pem\nssl.keystore.location=both.pem\n"
}

func TestOnlyListedCipherSuitesAreUsed(t *testing.T) {
	const (
		of12  = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"
		all13 = "TLS_AES_128_GCM_SHA256,TLS_AES_256_GCM_SHA384, TLS_CHACHA20_POLY1305_SHA256"
	)
	d := directory(t.TempDir())
	c, key := identity()
	for list, want := range map[string]string{
		of12 + ",TLS_DHE_RSA_WITH_AES_256_GCM_SHA384": "<nil>",
		all13: "<nil>",
		all13 + "," + of12 + "\nssl.protocol=TLSv1.2": "<nil>",
		"TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384":       "handshake failure", // the server has no RSA key
		"TLS_AES_256_GCM_SHA384":                      "add it to ssl.cipher.suites",
		all13 + "\nssl.protocol=TLSv1.2":              "remove the setting",
		"HIGH:!aNULL":                                 "use Java's names",
	} {
		l, err := d.load("client.properties", d.trusting(c, key)+"ssl.cipher.suites="+list)
		if err == nil {
			err = handshake(t, l.TLS, "broker", c, key)
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", list, err, want)
		}
	}
	l, err := d.load("client.properties", d.trusting(c, key)+"ssl.endpoint.identification.algorithm=\nssl.cipher.suites="+all13)
	if err != nil {
		t.Fatal(err)
	}
	untrusted, untrustedKey := identity()
	if err := handshake(t, l.TLS, "broker", untrusted, untrustedKey); !strings.Contains(fmt.Sprint(err), "the client refuses: x509") {
		t.Errorf("an untrusted broker: got %v", err)
	}
}

func TestCertificateWithOnlyACommonNameGetsARemedy(t *testing.T) {
	d := directory(t.TempDir())
	named, key := identity()
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "broker"}, NotAfter: named.NotAfter}
	c := must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))))
	load := func(more string) *tls.Config { return must(d.load("client.properties", d.trusting(c, key)+more)).TLS }
	const remedy = "ssl.endpoint.identification.algorithm"
	for host, advised := range map[string]bool{"broker": true, "other": false} {
		if err := ExplainHandshake(handshake(t, load(""), host, c, key)); err == nil || strings.Contains(err.Error(), remedy) != advised {
			t.Errorf("%s: got %v", host, err)
		}
	}
	if err := handshake(t, load(remedy+"="), "broker", c, key); err != nil {
		t.Errorf("with the remedy: %v", err)
	}
}

func TestKeyWithAnOldEncryptionDoesNotBlameThePassword(t *testing.T) {
	d := directory(t.TempDir())
	d.write("old.key", pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: must(asn1.Marshal(struct {
		Scheme pkix.AlgorithmIdentifier
		Data   []byte
	}{pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 12, 1, 3}}, make([]byte, 64)}))}))
	_, err := d.load("kcat.conf", secure+"ssl.key.location=old.key\nssl.key.password=key")
	if text := fmt.Sprint(err); !strings.Contains(text, "convert it with `openssl pkcs8") || strings.Contains(text, "password") {
		t.Errorf("got %v", err)
	}
}
