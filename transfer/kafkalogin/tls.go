// SPDX-License-Identifier: Apache-2.0

package kafkalogin

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

func (s *settings) tlsConfig() (*tls.Config, error) {
	// A store's format is found from its contents, as Java does for JKS and PKCS12.
	for _, name := range []string{"ssl.truststore.type", "ssl.keystore.type"} {
		if kind := s.get(name); !slices.Contains([]string{"", "JKS", "PKCS12", "PEM"}, strings.ToUpper(kind)) {
			return nil, fmt.Errorf("%s=%.40q: want JKS, PKCS12 or PEM", name, kind)
		}
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	trust, err := s.oneOf("ssl.truststore.location", "ssl.truststore.certificates", "ssl.ca.location", "ssl.ca.pem")
	if err != nil {
		return nil, err
	}
	if c.RootCAs, err = s.roots(trust); err != nil {
		return nil, err
	}
	if c.Certificates, err = s.clientCertificates(); err != nil {
		return nil, err
	}
	return c, cmp.Or(s.setVersions(c), s.setVerification(c), s.setCiphers(c))
}

// roots returns the CAs that a setting has or names, or nil for those of the system.
func (s *settings) roots(name string) (*x509.CertPool, error) {
	if value := s.get(name); value == "" || value == "probe" {
		return nil, nil
	}
	data, err := s.contents(name)
	if files, notDirectory := os.ReadDir(s.path(s.get(name))); notDirectory == nil { // librdkafka allows a directory
		data, err = nil, nil
		for _, f := range files {
			one, _ := os.ReadFile(filepath.Join(s.path(s.get(name)), f.Name())) // it may have subdirectories and private files
			data = append(append(data, one...), '\n')
		}
	}
	var found store
	if err == nil {
		found, err = openStore(data, passwords{store: s.get("ssl.truststore.password"), skipKey: true})
	}
	if err == nil && len(found.certificates) == 0 {
		err = errors.New("found no certificate")
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	pool := x509.NewCertPool()
	for _, c := range found.certificates {
		pool.AddCert(c)
	}
	return pool, nil
}

func (s *settings) clientCertificates() ([]tls.Certificate, error) {
	key, keyErr := s.oneOf("ssl.keystore.location", "ssl.keystore.key", "ssl.key.location", "ssl.key.pem")
	chain, chainErr := s.oneOf("ssl.keystore.location", "ssl.keystore.certificate.chain", "ssl.certificate.location", "ssl.certificate.pem")
	names := slices.Compact(slices.DeleteFunc([]string{key, chain}, func(name string) bool { return name == "" }))
	if err := cmp.Or(keyErr, chainErr); err != nil || len(names) == 0 {
		return nil, err
	}
	var all store
	for _, name := range names {
		data, err := s.contents(name)
		var found store
		if err == nil {
			found, err = openStore(data, passwords{store: s.get("ssl.keystore.password"), key: s.get("ssl.key.password")})
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		all.certificates = append(all.certificates, found.certificates...)
		if all.key == nil {
			all.key = found.key
		}
	}
	certificate, err := all.certificate()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", strings.Join(names, " and "), err)
	}
	return []tls.Certificate{certificate}, nil
}

func (s *settings) setVersions(c *tls.Config) error {
	enabled := s.get("ssl.enabled.protocols")
	has12, has13 := enabled == "" || strings.Contains(enabled, "TLSv1.2"), enabled == "" || strings.Contains(enabled, "TLSv1.3")
	switch protocol := s.get("ssl.protocol"); protocol {
	case "", "TLS", "SSL", "TLSv1.3":
	case "TLSv1.2":
		has13 = false
	default:
		return fmt.Errorf("ssl.protocol=%.40q: want TLSv1.2 or TLSv1.3", protocol)
	}
	switch {
	case !has12 && !has13:
		return fmt.Errorf("ssl.enabled.protocols=%.80q leaves neither TLSv1.2 nor TLSv1.3", enabled)
	case !has12:
		c.MinVersion = tls.VersionTLS13
	case !has13:
		c.MaxVersion = tls.VersionTLS12
	}
	return nil
}

func (s *settings) setVerification(c *tls.Config) error {
	verify, err := strconv.ParseBool(cmp.Or(s.get("enable.ssl.certificate.verification"), "true"))
	if err != nil {
		return errors.New("enable.ssl.certificate.verification: want true or false")
	}
	algorithm, given := s.lookup("ssl.endpoint.identification.algorithm")
	switch {
	case !verify:
		c.InsecureSkipVerify = true
	case !given || strings.EqualFold(algorithm, "https"):
	case algorithm == "" || strings.EqualFold(algorithm, "none"):
		// Only the check of the host name is off. Go has one switch for both, so the chain is checked here.
		c.InsecureSkipVerify = true
		c.VerifyConnection = func(state tls.ConnectionState) error { return verifyChain(state.PeerCertificates, c.RootCAs) }
	default:
		return fmt.Errorf("ssl.endpoint.identification.algorithm=%.40q: want https, none or an empty value", algorithm)
	}
	return nil
}

func verifyChain(chain []*x509.Certificate, roots *x509.CertPool) error {
	intermediates := x509.NewCertPool()
	for _, c := range chain[1:] { // the handshake has refused an empty chain
		intermediates.AddCert(c)
	}
	_, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates})
	return err
}

// ExplainHandshake adds the remedy to the error of a TLS handshake that Java's clients would have completed.
func ExplainHandshake(err error) error {
	mismatch, ok := errors.AsType[x509.HostnameError](err)
	if !ok || len(mismatch.Certificate.DNSNames) > 0 || !strings.EqualFold(mismatch.Certificate.Subject.CommonName, mismatch.Host) {
		return err
	}
	return fmt.Errorf("%w: give the broker a certificate with the host as a subject alternative name, or set "+
		"ssl.endpoint.identification.algorithm to an empty value, which accepts any certificate of the trusted CAs", err)
}

// setCiphers limits the suites to those of ssl.cipher.suites, which has Java's names. As in Java, a version of
// TLS without a listed suite is off. It must run after the versions and the verification are set.
func (s *settings) setCiphers(c *tls.Config) error {
	names := strings.Fields(strings.ReplaceAll(s.get("ssl.cipher.suites"), ",", " "))
	if len(names) == 0 {
		return nil
	}
	has13 := false
	for _, suite := range slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites()) {
		switch {
		case !slices.Contains(names, suite.Name):
		case slices.Contains(suite.SupportedVersions, tls.VersionTLS13):
			has13 = true
		default:
			c.CipherSuites = append(c.CipherSuites, suite.ID)
		}
	}
	use12 := len(c.CipherSuites) > 0 && c.MinVersion != tls.VersionTLS13
	use13 := has13 && c.MaxVersion != tls.VersionTLS12
	switch {
	case !use12 && !use13:
		return errors.New("ssl.cipher.suites names no supported suite of the enabled protocols: " +
			"use Java's names, such as TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, or remove the setting")
	case !use12:
		c.MinVersion = tls.VersionTLS13
	case !use13:
		c.MaxVersion = tls.VersionTLS12
	}
	// Go always offers all suites of TLS 1.3, so the broker's choice is checked.
	verify := c.VerifyConnection
	c.VerifyConnection = func(state tls.ConnectionState) error {
		if chosen := tls.CipherSuiteName(state.CipherSuite); !slices.Contains(names, chosen) {
			return fmt.Errorf("the broker has chosen %s, and the import cannot offer fewer suites of TLS 1.3: add it to ssl.cipher.suites", chosen)
		}
		if verify == nil {
			return nil
		}
		return verify(state)
	}
	return nil
}
