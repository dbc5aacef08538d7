// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"bytes"
	"cmp"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"margay.dev/internal/durable"
	"margay.dev/wire/control"
)

// SecretFile is the file in a certificate directory that all control-plane instances share. The
// admin API key and the key that seals signing keys are derived from it. Brokers do not need it.
const SecretFile = "controlplane.secret"

const (
	caName      = "ca"
	secretBytes = 32
	nodeLife    = 2 * 365 * 24 * time.Hour
)

func certPath(dir, name string) string { return filepath.Join(dir, name+".crt") }
func keyPath(dir, name string) string  { return filepath.Join(dir, name+".key") }

// CreateCA creates ca.crt, ca.key and [SecretFile] in dir, unless ca.crt exists. The CA carries the
// cluster's name, which is random if cluster is empty.
func CreateCA(dir, cluster string) (created bool, err error) {
	if cluster != "" && !control.ValidName(cluster) {
		return false, fmt.Errorf("cluster name %.100q is not %s", cluster, control.NameRule)
	}
	if _, ca, err := readCA(dir); !errors.Is(err, fs.ErrNotExist) {
		if err == nil && cluster != "" && clusterOf(ca) != cluster {
			err = fmt.Errorf("%s belongs to cluster %q, not %q", certPath(dir, caName), clusterOf(ca), cluster)
		}
		return false, err
	}
	for _, path := range []string{keyPath(dir, caName), filepath.Join(dir, SecretFile)} {
		if _, err := os.Stat(path); err == nil {
			return false, fmt.Errorf("%s exists without ca.crt: restore ca.crt or use an empty directory", path)
		}
	}
	if err := durable.MakeDir(dir); err != nil {
		return false, err
	}
	ca, err := newCA(cmp.Or(cluster, "margay-"+randomHex(6)), time.Now())
	if err != nil {
		return false, err
	}
	if err := durable.WriteFile(filepath.Join(dir, SecretFile), []byte(randomHex(secretBytes)+"\n")); err != nil {
		return false, err
	}
	return true, ca.write(dir, caName)
}

// CheckNode reports whether [IssueNode] accepts name and hosts.
func CheckNode(name string, hosts ...string) error {
	if !control.ValidName(name) {
		return fmt.Errorf("node name %.100q is not %s", name, control.NameRule)
	}
	if name == caName {
		return fmt.Errorf("node name %q is reserved for the CA", name)
	}
	for _, h := range hosts {
		if err := CheckHost(h); err != nil {
			return err
		}
	}
	return nil
}

// CheckHost returns an error unless host is a name or an IP address that clients can dial.
func CheckHost(host string) error {
	if ip := net.ParseIP(host); ip != nil {
		if ip.IsUnspecified() {
			return fmt.Errorf("%q is a wildcard address: name a host that clients can dial", host)
		}
		return nil
	}
	if host == "" || len(host) > 253 || strings.ContainsFunc(host, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && r != '-' && r != '.' && r != '_'
	}) {
		return fmt.Errorf("%.100q is neither a host name nor an IP address", host)
	}
	return nil
}

// IssueNode writes NAME.crt and NAME.key to dir, signed by the CA in dir. The certificate is valid
// for two years as a server and as a client, for name, hosts and the loopback addresses. An existing
// certificate is replaced. If hosts is empty, its hosts are kept.
func IssueNode(dir, name string, hosts ...string) error {
	return issue(dir, dir, name, hosts, x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth)
}

func issue(dir, out, name string, hosts []string, usage ...x509.ExtKeyUsage) error {
	if err := CheckNode(name, hosts...); err != nil {
		return err
	}
	ca, err := readFiles(certPath(dir, caName), keyPath(dir, caName))
	if err != nil {
		return fmt.Errorf("read CA: %w", err)
	}
	now := time.Now()
	if old := issued(name, out, dir); old != nil && len(hosts) == 0 {
		hosts = hostsOf(old)
	}
	template := leafTemplate(ca, pkix.Name{CommonName: name}, append([]string{name}, hosts...), now, nodeLife, usage...)
	node, err := newPair(template, &ca)
	if err != nil {
		return fmt.Errorf("issue certificate for %s: %w", name, err)
	}
	return node.write(out, name)
}

// issued returns the node's certificate from the first directory that has a readable one, or nil.
func issued(name string, dirs ...string) *x509.Certificate {
	for _, dir := range dirs {
		text, _ := ReadPEM(certPath(dir, name)) // a missing or damaged file has nothing to keep
		if block, _ := pem.Decode(text); block != nil {
			if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
				return cert
			}
		}
	}
	return nil
}

func hostsOf(cert *x509.Certificate) []string {
	hosts := slices.Clone(cert.DNSNames)
	for _, ip := range cert.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	return hosts
}

// AdminKey returns the cluster's admin API key, which is derived from [SecretFile] in dir.
func AdminKey(dir string) (string, error) {
	b, err := derive(dir, "margay admin API key", keyIDBytes+keySecretBytes)
	if err != nil {
		return "", err
	}
	return formatKey(b), nil
}

// SealKey returns the AES-256 key that encrypts signing keys in the catalog. It is derived from
// [SecretFile] in dir.
func SealKey(dir string) ([]byte, error) { return derive(dir, "margay seal key", 32) }

func derive(dir, purpose string, size int) ([]byte, error) {
	path := filepath.Join(dir, SecretFile)
	text, err := ReadPEM(path)
	if err != nil {
		return nil, fmt.Errorf("read control-plane secret: %w", err)
	}
	secret, err := hex.DecodeString(string(bytes.TrimSpace(text)))
	if err != nil || len(secret) != secretBytes {
		return nil, fmt.Errorf("read control-plane secret: %s must hold %d hexadecimal digits", path, 2*secretBytes)
	}
	return hkdf.Key(sha256.New, secret, nil, purpose, size)
}

func randomHex(n int) string {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return hex.EncodeToString(b)
}
