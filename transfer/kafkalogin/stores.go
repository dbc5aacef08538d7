// SPDX-License-Identifier: Apache-2.0

package kafkalogin

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/sha1" //nolint:gosec // for JKS files
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"github.com/youmark/pkcs8"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
	"software.sslmate.com/src/go-pkcs12"
)

// store is the contents of a JKS, PKCS12 or PEM file.
type store struct {
	certificates []*x509.Certificate
	key          crypto.PrivateKey // nil if there is none
}

// passwords open a store.
type passwords struct {
	store, key string
	skipKey    bool // only the trusted certificates are wanted
}

var (
	jksMagic   = []byte{0xfe, 0xed, 0xfe, 0xed}
	jceksMagic = []byte{0xce, 0xce, 0xce, 0xce}

	errSeveralKeys = errors.New("found several private keys: export the client's into a store of its own")
	errKeyPassword = errors.New("cannot decrypt the private key: check ssl.key.password")
)

func openStore(data []byte, p passwords) (store, error) {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), data) // what fails here is not PEM
	switch {
	case bytes.HasPrefix(data, jksMagic):
		return openJKS(data, p)
	case bytes.HasPrefix(data, jceksMagic):
		return store{}, errors.New("JCEKS is not supported: convert the store with keytool -importkeystore -deststoretype PKCS12")
	case bytes.Contains(text, []byte("-----BEGIN ")):
		return openPEM(string(text), p)
	}
	if certificates, err := x509.ParseCertificates(data); err == nil { // DER
		return store{certificates: certificates}, nil
	}
	return openPKCS12(data, p)
}

func openJKS(data []byte, p passwords) (s store, _ error) {
	jks := keystore.New(keystore.WithOrderedAliases(), keystore.WithCaseExactAliases())
	if p.store == "" {
		data = withoutPassword(data)
	}
	if err := jks.Load(bytes.NewReader(data), []byte(p.store)); err != nil {
		return s, fmt.Errorf("the store's password is wrong, or the JKS file is damaged: %w", err)
	}
	for _, alias := range jks.Aliases() {
		var chain []keystore.Certificate
		switch {
		case !p.skipKey && jks.IsPrivateKeyEntry(alias):
			if s.key != nil {
				return s, errSeveralKeys
			}
			entry, err := jks.GetPrivateKeyEntry(alias, []byte(cmp.Or(p.key, p.store)))
			if err != nil {
				return s, errKeyPassword
			}
			if s.key, err = x509.ParsePKCS8PrivateKey(entry.PrivateKey); err != nil {
				return s, err
			}
			chain = entry.CertificateChain
		case p.skipKey && jks.IsTrustedCertificateEntry(alias):
			entry, _ := jks.GetTrustedCertificateEntry(alias) // it exists
			chain = append(chain, entry.Certificate)
		case p.skipKey && jks.IsPrivateKeyEntry(alias): // Java trusts the key's own certificate, but not its issuers
			chain, _ = jks.GetPrivateKeyEntryCertificateChain(alias) // it exists
			chain = chain[:min(len(chain), 1)]
		}
		for _, c := range chain {
			// Java's list of CAs has some that Go cannot parse. A missing leaf is reported later.
			if parsed, err := x509.ParseCertificate(c.Content); err == nil {
				s.certificates = append(s.certificates, parsed)
			}
		}
	}
	return s, nil
}

// withoutPassword returns a JKS file with the digest of an empty password. Java reads a store without
// a password by ignoring its digest, and the library has no such mode.
func withoutPassword(jks []byte) []byte {
	const salt = "Mighty Aphrodite" // fixed by the format
	body := jks[:max(len(jks)-sha1.Size, 0)]
	digest := sha1.Sum(slices.Concat([]byte(salt), body)) //nolint:gosec // the format's digest
	return slices.Concat(body, digest[:])
}

func openPKCS12(data []byte, p passwords) (store, error) {
	if trusted, err := pkcs12.DecodeTrustStore(data, p.store); err == nil {
		return store{certificates: trusted}, nil
	}
	key, first, others, err := pkcs12.DecodeChain(data, p.store)
	switch {
	case errors.Is(err, pkcs12.ErrIncorrectPassword):
		return store{}, errors.New("the store's password is missing or wrong")
	case err != nil:
		return store{}, fmt.Errorf("want PEM, JKS, or PKCS12 with one key or with certificates that keytool has imported: %w", err)
	}
	return store{append([]*x509.Certificate{first}, others...), key}, nil
}

// pemBlock also matches a block whose line breaks a properties file has removed.
var pemBlock = regexp.MustCompile(`(?s)-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END [A-Z0-9 ]+-----`)

func openPEM(text string, p passwords) (s store, _ error) {
	for _, match := range pemBlock.FindAllStringSubmatch(strings.ReplaceAll(text, `\n`, "\n"), -1) {
		kind, body := match[1], strings.TrimSpace(match[2])
		block, _ := pem.Decode(fmt.Appendf(nil, "-----BEGIN %s-----\n%s\n-----END %[1]s-----\n", kind, body))
		if block == nil {
			return s, fmt.Errorf("the PEM block %s is damaged", kind)
		}
		var err error
		switch {
		case kind == "CERTIFICATE":
			var c *x509.Certificate
			c, err = x509.ParseCertificate(block.Bytes)
			s.certificates = append(s.certificates, c)
		case p.skipKey || !strings.HasSuffix(kind, "PRIVATE KEY"):
		case s.key != nil:
			err = errSeveralKeys
		default:
			s.key, err = parseKey(block, p.key)
		}
		if err != nil {
			return store{}, err
		}
	}
	return s, nil
}

func parseKey(block *pem.Block, password string) (key crypto.PrivateKey, err error) {
	der := block.Bytes
	if _, encrypted := block.Headers["DEK-Info"]; encrypted {
		if der, err = x509.DecryptPEMBlock(block, []byte(password)); err != nil { //nolint:staticcheck // openssl genrsa -des3 has written such keys
			return nil, errKeyPassword
		}
	}
	switch block.Type {
	case "ENCRYPTED PRIVATE KEY":
		if !usesPBES2(der) {
			return nil, errors.New("the private key has an old encryption, such as PBE-SHA1-3DES, which is not supported: " +
				"convert it with `openssl pkcs8 -topk8 -v2 aes256 -in OLD -out NEW`")
		}
		if key, err = pkcs8.ParsePKCS8PrivateKey(der, []byte(password)); err != nil {
			return nil, fmt.Errorf("%w, and that the key is encrypted with AES (openssl pkcs8 -topk8 -v2 aes256)", errKeyPassword)
		}
		return key, nil
	case "RSA PRIVATE KEY":
		return x509.ParsePKCS1PrivateKey(der)
	case "EC PRIVATE KEY":
		return x509.ParseECPrivateKey(der)
	}
	return x509.ParsePKCS8PrivateKey(der)
}

// usesPBES2 reports whether an encrypted PKCS8 key has the only scheme that the library decrypts. A malformed key
// is left to the library.
func usesPBES2(der []byte) bool {
	var info struct{ Scheme pkix.AlgorithmIdentifier }
	_, err := asn1.Unmarshal(der, &info)
	return err != nil || info.Scheme.Algorithm.Equal(asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 5, 13})
}

// certificate returns the key with its certificate first, wherever the store has that.
func (s store) certificate() (tls.Certificate, error) {
	signer, ok := s.key.(crypto.Signer)
	if !ok {
		return tls.Certificate{}, errors.New("found no private key for the client's certificate")
	}
	public := signer.Public().(interface{ Equal(crypto.PublicKey) bool }) // as all keys of the standard library are
	i := slices.IndexFunc(s.certificates, func(c *x509.Certificate) bool { return public.Equal(c.PublicKey) })
	if i < 0 {
		return tls.Certificate{}, errors.New("found no certificate that belongs to the private key")
	}
	result := tls.Certificate{PrivateKey: s.key, Leaf: s.certificates[i], Certificate: [][]byte{s.certificates[i].Raw}}
	for _, c := range s.certificates {
		if !slices.ContainsFunc(result.Certificate, func(raw []byte) bool { return bytes.Equal(raw, c.Raw) }) {
			result.Certificate = append(result.Certificate, c.Raw)
		}
	}
	return result, nil
}
