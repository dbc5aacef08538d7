// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"strings"
	"time"

	"margay.dev/internal/durable"
	"margay.dev/internal/userinput"
)

// pair is a certificate and its key. The key is ECDSA P-256: the one modern kind that every TLS library accepts.
type pair struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	der  []byte // DER encoding of the key
}

func (p pair) pem() []byte { return append(certificatePEM(p.cert), p.keyPEM()...) }

func (p pair) keyPEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: p.der})
}

// write stores the pair as NAME.key and NAME.crt.
func (p pair) write(dir, name string) error {
	if err := durable.WriteFile(keyPath(dir, name), p.keyPEM()); err != nil {
		return err
	}
	return durable.WriteFile(certPath(dir, name), certificatePEM(p.cert))
}

func (p pair) tls() *tls.Certificate {
	return &tls.Certificate{Certificate: [][]byte{p.cert.Raw}, PrivateKey: p.key, Leaf: p.cert}
}

func certificatePEM(c *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})
}

func loadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := ReadPEM(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := ReadPEM(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	c, err := tls.X509KeyPair(cert, key) // also checks that they belong together
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("%s: %w", certFile, err)
	}
	return c, nil
}

func readPair(path string) (pair, error) { return readFiles(path, path) }

func readFiles(path, keyFile string) (pair, error) {
	c, err := loadKeyPair(path, keyFile)
	if err != nil {
		return pair{}, err
	}
	return pairOf(path, c)
}

// parsePair reads the result of [pair.pem].
func parsePair(pem []byte) (pair, error) {
	c, err := tls.X509KeyPair(pem, pem)
	if err != nil {
		return pair{}, err
	}
	return pairOf("certificate", c)
}

func pairOf(path string, c tls.Certificate) (pair, error) {
	key, ok := c.PrivateKey.(*ecdsa.PrivateKey)
	if !ok {
		return pair{}, fmt.Errorf("%s: the key is not an ECDSA key", path)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return pair{}, fmt.Errorf("%s: %w", path, err)
	}
	return pair{cert: c.Leaf, key: key, der: der}, nil
}

func newCA(cluster string, now time.Time) (pair, error) {
	return newPair(caTemplate(cluster, now), nil)
}

func caTemplate(cluster string, now time.Time) x509.Certificate {
	return x509.Certificate{
		Subject:               pkix.Name{CommonName: caNamePrefix + cluster, Organization: []string{cluster}},
		NotBefore:             now.Add(-clockSlack),
		NotAfter:              now.Add(caLife),
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true,
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
}

// leafTemplate describes a certificate for hosts and the loopback addresses. It ends no later than the CA's.
func leafTemplate(ca pair, subject pkix.Name, hosts []string, now time.Time, life time.Duration, usage ...x509.ExtKeyUsage) x509.Certificate {
	names, addresses := subjects(hosts)
	return x509.Certificate{
		Subject:               subject,
		NotBefore:             now.Add(-clockSlack),
		NotAfter:              now.Add(min(life, ca.cert.NotAfter.Sub(now))),
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           usage,
		DNSNames:              names,
		IPAddresses:           addresses,
	}
}

// newPair generates a key and its certificate, signed by the parent or self-signed if there is
// none.
func newPair(template x509.Certificate, parent *pair) (pair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return pair{}, err
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return pair{}, err
	}
	template.SerialNumber = serial
	signer := pair{cert: &template, key: key}
	if parent != nil {
		signer = *parent
	}
	raw, err := x509.CreateCertificate(rand.Reader, &template, signer.cert, &key.PublicKey, signer.key)
	if err != nil {
		return pair{}, err
	}
	cert, err := x509.ParseCertificate(raw)
	if err != nil {
		return pair{}, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return pair{cert: cert, key: key, der: der}, err
}

// caNamePrefix begins the common name of every CA that Margay generates.
const caNamePrefix = "margay CA of "

// FromGeneratedCA reports whether a certificate names a CA that Margay has generated as its issuer. It verifies
// nothing, so use it only to refuse certificates.
func FromGeneratedCA(cert *x509.Certificate) bool {
	return strings.HasPrefix(cert.Issuer.CommonName, caNamePrefix)
}

// ReadPEM reads a certificate or key file with [userinput.ReadText8Bit]. It also accepts any line
// ending and indentation.
func ReadPEM(path string) ([]byte, error) {
	b, err := userinput.ReadText8Bit(path)
	if err != nil {
		return nil, err
	}
	var text []byte
	for line := range bytes.FieldsFuncSeq(b, func(r rune) bool { return r == '\r' || r == '\n' }) {
		line = bytes.TrimPrefix(bytes.TrimSpace(line), []byte("\ufeff")) // each of several joined files may have one
		text = append(append(text, bytes.TrimSpace(line)...), '\n')
	}
	return text, nil
}
