// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"margay.dev/internal/durable"
)

// memberUnit precedes a member's id in the organizational unit of its certificate.
const memberUnit = "margay-member:"

// MemberID returns the id of the joined node that a certificate belongs to, or "".
func MemberID(cert *x509.Certificate) string {
	for _, unit := range cert.Subject.OrganizationalUnit {
		if id, ok := strings.CutPrefix(unit, memberUnit); ok {
			return id
		}
	}
	return ""
}

// SaveAuthority writes ca.crt and ca.key to dir, from the result of [Certificates.ExportCA].
func SaveAuthority(dir string, pem []byte) error {
	ca, err := parsePair(pem)
	if err != nil {
		return fmt.Errorf("read CA: %w", err)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return ca.write(dir, caName)
}

// ReadAuthority returns what [SaveAuthority] was given, or the issuer from [SaveAuthorities].
func ReadAuthority(dir string) ([]byte, error) {
	ca, _, err := readIssuer(dir)
	if err != nil {
		return nil, fmt.Errorf("read CA: %w", err)
	}
	return ca.pem(), nil
}

// RenewMember issues the certificate of a joined node from the CA in dir, and reports whether it
// did. It keeps a certificate from that CA that is for the same hosts and valid for another 30 days. The
// file ends with the CA's certificate, because a node that joins knows only its fingerprint.
func RenewMember(dir, name, id string, hosts []string, now time.Time) (bool, error) {
	if err := CheckNode(name, hosts...); err != nil {
		return false, err
	}
	ca, bundle, err := readIssuer(dir)
	if err != nil {
		return false, fmt.Errorf("read CA: %w", err)
	}
	if bundle != nil {
		if err := updateFile(certPath(dir, caName), bundle); err != nil {
			return false, fmt.Errorf("write CA certificates: %w", err)
		}
	}
	subject := pkix.Name{CommonName: name, OrganizationalUnit: []string{memberUnit + id}}
	template := leafTemplate(ca, subject, append([]string{name}, hosts...), now, serverLife, x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth)
	own, err := readFiles(certPath(dir, name), keyPath(dir, name))
	if err == nil && own.cert.CheckSignatureFrom(ca.cert) == nil && stillServes(own.cert, &template, now) {
		return false, nil
	}
	// The key outlives even a damaged certificate, because the catalog lists it.
	key, err := ensureMemberKey(dir, name)
	if err == nil {
		var raw []byte
		if raw, err = x509.CreateCertificate(rand.Reader, &template, ca.cert, &key.private.PublicKey, ca.key); err == nil {
			own.cert, err = x509.ParseCertificate(raw)
		}
	}
	if err == nil {
		err = durable.WriteFile(certPath(dir, name), append(certificatePEM(own.cert), certificatePEM(ca.cert)...))
	}
	if err != nil {
		return false, fmt.Errorf("issue certificate for %s: %w", name, err)
	}
	return true, nil
}

func stillServes(have, want *x509.Certificate, now time.Time) bool {
	return !now.Before(have.NotBefore) && now.Add(renewAt).Before(have.NotAfter) &&
		slices.Equal(have.DNSNames, want.DNSNames) && slices.EqualFunc(have.IPAddresses, want.IPAddresses, net.IP.Equal)
}

// ClusterOfAuthority returns the name of the cluster in the result of [ReadAuthority].
func ClusterOfAuthority(pem []byte) (string, error) {
	ca, err := parsePair(pem)
	if err != nil {
		return "", fmt.Errorf("read CA: %w", err)
	}
	return clusterOf(ca.cert), nil
}
