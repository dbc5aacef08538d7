// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"margay.dev/bench/peers/peer"
)

// withTLS creates a certificate in dir. It returns the arguments that move the server's port to
// TLS 1.3, and an address that names the certificate to trust.
func withTLS(dir, host, port string) (args []string, addr string, err error) {
	certFile, keyFile := filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	conf, err := peer.ServerTLS(certFile)
	if err != nil {
		return nil, "", err
	}
	key, err := x509.MarshalPKCS8PrivateKey(conf.Certificates[0].PrivateKey)
	if err != nil {
		return nil, "", err
	}
	u := url.URL{Scheme: "tls", Host: net.JoinHostPort(host, port), RawQuery: url.Values{"ca": {certFile}}.Encode()}
	return []string{
		"--port", "0", "--tls-port", port, "--tls-cert-file", certFile, "--tls-key-file", keyFile,
		"--tls-auth-clients", "no", "--tls-protocols", "TLSv1.3",
	}, u.String(), os.WriteFile(keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600)
}

// dial connects to HOST:PORT, or to an address from withTLS.
func dial(ctx context.Context, addr string) (net.Conn, error) {
	if !strings.HasPrefix(addr, "tls://") {
		return (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	}
	u, err := url.Parse(addr)
	if err != nil {
		return nil, err
	}
	conf, err := peer.ClientTLS(u.Query().Get("ca"))
	if err != nil {
		return nil, err
	}
	return (&tls.Dialer{Config: conf}).DialContext(ctx, "tcp", u.Host)
}
