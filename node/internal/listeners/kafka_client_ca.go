// SPDX-License-Identifier: Apache-2.0

package listeners

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"

	"margay.dev/controlplane/identity"
)

// loadClientCAs reads the CAs of client certificates.
func (k *kafkaListener) loadClientCAs() (*x509.CertPool, error) {
	text, err := identity.ReadPEM(k.cfg.ClientCA)
	if err != nil {
		return nil, err
	}
	all, err := parseCAs(text)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	for _, ca := range all {
		if k.isNodeCertificate([]*x509.Certificate{ca}, nil) {
			return nil, errors.New("this CA issues the certificates of nodes: clients need a CA of their own")
		}
		pool.AddCert(ca)
		k.node.Config.Logger.Info("trusting a CA of Kafka clients", "subject", ca.Subject.String(), "expires", ca.NotAfter)
	}
	return pool, nil
}

// parseCAs splits the text itself, because [pem.Decode] silently skips a block that is damaged or follows a
// byte order mark.
func parseCAs(text []byte) (all []*x509.Certificate, _ error) {
	begin := []byte("-----BEGIN")
	for i, part := range bytes.Split(text, begin)[1:] {
		block, _ := pem.Decode(slices.Concat(begin, part))
		if block == nil || block.Type != "CERTIFICATE" {
			return nil, fmt.Errorf("PEM block %d is damaged, or is no certificate", i+1)
		}
		ca, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("PEM block %d: %w", i+1, err)
		}
		if !ca.IsCA && !bytes.Equal(ca.RawSubject, ca.RawIssuer) { // old roots lack the flag
			return nil, fmt.Errorf("%q is not a CA: give the certificate of its issuer", ca.Subject.String())
		}
		all = append(all, ca)
	}
	if len(all) == 0 {
		return nil, errors.New("the file contains no PEM certificate")
	}
	return all, nil
}

// isNodeCertificate implements [kafka.Logins.IsNodeCertificate]. The check of the CA file is not enough,
// because a company's root may be above the CAs of both nodes and clients.
func (k *kafkaListener) isNodeCertificate(chain []*x509.Certificate, hosts []string) bool {
	if slices.ContainsFunc(chain, identity.FromGeneratedCA) {
		return true
	}
	intermediates := x509.NewCertPool()
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}
	verifies := func(roots *x509.CertPool, usage x509.ExtKeyUsage) bool {
		_, err := chain[0].Verify(x509.VerifyOptions{
			Roots: roots, Intermediates: intermediates, CurrentTime: k.node.Config.Wall(), KeyUsages: []x509.ExtKeyUsage{usage},
		})
		return err == nil
	}
	// An operator may have supplied the cluster's CA.
	if roots := k.node.Role.ControlPlane().Client.TLS.RootCAs; roots != nil && verifies(roots, x509.ExtKeyUsageAny) {
		return true
	}
	// The CA of tls.cert may serve clients too, so only a certificate that passes for a broker counts.
	own := k.node.OperatorCert
	covers := func(host string) bool { return chain[0].VerifyHostname(host) == nil }
	return own != nil && slices.ContainsFunc(hosts, covers) && verifies(own.Roots, x509.ExtKeyUsageServerAuth)
}
