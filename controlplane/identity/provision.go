// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"crypto/x509"
	"fmt"
	"path/filepath"
	"slices"

	"margay.dev/internal/durable"
	"margay.dev/wire/control"
)

// Role is the kind of process that a certificate is for.
type Role string

// The roles.
const (
	RoleBroker       Role = "broker"
	RoleControlPlane Role = "controlplane" // also receives [SecretFile]
	RoleGateway      Role = "gateway"      // a server certificate only, which cannot join the cluster
)

// Provision writes the files that the named processes need to out: ca.crt, and a certificate and
// key for each, as [IssueNode] does. It reads the CA from dir, which may be read-only or equal to out.
// If role is empty, a gateway's existing certificate stays a gateway's, and any other is a broker's.
func Provision(dir, out string, role Role, names, hosts []string) error {
	files := []string{certPath("", caName)}
	if role == RoleControlPlane {
		files = append(files, SecretFile)
	}
	if out != dir {
		if err := copyFromCA(dir, out, files); err != nil {
			return err
		}
	}
	for _, name := range names {
		usage := []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
		if old := issued(name, out, dir); role == RoleGateway || (role == "" && old != nil && !mayJoin(old)) {
			usage = usage[:1]
		}
		if err := issue(dir, out, name, hosts, usage...); err != nil {
			return err
		}
	}
	return nil
}

// mayJoin reports whether a certificate can authenticate its holder to other nodes.
func mayJoin(cert *x509.Certificate) bool {
	usage := cert.ExtKeyUsage
	return len(usage) == 0 || slices.Contains(usage, x509.ExtKeyUsageClientAuth) || slices.Contains(usage, x509.ExtKeyUsageAny)
}

func copyFromCA(dir, out string, files []string) error {
	_, ca, err := readCA(dir)
	if err != nil {
		return err
	}
	// After a rotation, out has an earlier CA of the same cluster.
	_, old, err := readCA(out)
	replaced := err == nil && clusterOf(old) == clusterOf(ca) && control.CAGeneration(old) < control.CAGeneration(ca)
	if err == nil && !old.Equal(ca) && !replaced {
		return fmt.Errorf("%s holds the files of another CA", out)
	}
	if err := durable.MakeDir(out); err != nil {
		return err
	}
	for _, name := range files {
		text, err := ReadPEM(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		if err := durable.WriteFile(filepath.Join(out, name), text); err != nil {
			return err
		}
	}
	return nil
}
