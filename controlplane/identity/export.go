// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"path/filepath"

	"margay.dev/internal/durable"
)

// ExportCA returns the CA's certificate and private key in PEM format, for a backup.
func (c *Certificates) ExportCA() []byte { return c.ca.pem() }

// ImportCA stores the result of [Certificates.ExportCA] in dir, for [OpenCertificates].
func ImportCA(dir string, pem []byte) error {
	if err := durable.MakeDir(dir); err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, caFile), pem)
}

// ClusterName returns the name of the cluster whose ca.crt is in dir.
func ClusterName(dir string) (string, error) {
	_, ca, err := readCA(dir)
	if err != nil {
		return "", err
	}
	return clusterOf(ca), nil
}
