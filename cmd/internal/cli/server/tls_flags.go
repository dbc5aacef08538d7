// SPDX-License-Identifier: Apache-2.0

package server

import (
	"crypto/tls"
	"errors"
	"fmt"

	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/controlplane/identity"
)

// This file has the rule for the HTTP port of a process that has no certificate of the cluster.

// checkTLSFlags checks --tls-cert, --tls-key and --plain-http for a port on host.
func checkTLSFlags(host, certFile, keyFile string, plain bool) error {
	switch {
	case (certFile == "") != (keyFile == ""), plain && certFile != "":
		return errors.New("give --tls-cert and --tls-key together, and without --plain-http")
	case certFile == "" && !plain && !connect.IsLoopbackHost(host):
		return errors.New("an address other than loopback needs --tls-cert and --tls-key, or --plain-http")
	}
	return nil
}

func readCertificate(certFile, keyFile string) (*tls.Certificate, error) {
	chain, chainErr := identity.ReadPEM(certFile)
	key, keyErr := identity.ReadPEM(keyFile)
	if err := errors.Join(chainErr, keyErr); err != nil {
		return nil, err
	}
	cert, err := tls.X509KeyPair(chain, key)
	if err != nil {
		return nil, fmt.Errorf("--tls-cert and --tls-key: %w", err)
	}
	return &cert, nil
}
