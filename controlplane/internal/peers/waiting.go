// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"golang.org/x/net/netutil"

	"margay.dev/controlplane/internal/coordinator"
	"margay.dev/internal/httpserver"
	"margay.dev/wire/code"
)

const (
	maxConnections = 256
	requestTimeout = 3 * askTimeout
)

// serve responds to peers and probes on the control port of a node that waits, until stop is called.
func (s *Search) serve(listener net.Listener) (stop func(), err error) {
	cert, err := throwawayCertificate()
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.Handle("POST "+Path, greeter(s.Secret, s.self))
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprintln(w, "ok") })
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		coordinator.WriteProblem(w, code.New(code.Unavailable, "the node is waiting for its peers; see its log"))
	})
	web := &http.Server{
		Handler: mux, TLSConfig: &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{cert}},
		ReadTimeout: requestTimeout, WriteTimeout: requestTimeout, MaxHeaderBytes: httpserver.MaxHeaderBytes,
		// Members and clients that knew this address refuse the certificate, as they should.
		ErrorLog: slog.NewLogLogger(s.Logger.Handler(), slog.LevelDebug),
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = web.ServeTLS(netutil.LimitListener(listener, maxConnections), "", "") // if it fails, peers report this node as unreachable
	}()
	return func() {
		_ = web.Close() // peers ask again
		<-ended
	}, nil
}

func throwawayCertificate() (tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	template := &x509.Certificate{
		DNSNames: []string{"waiting-for-peers.invalid"}, // a client's error quotes it
		Subject:  pkix.Name{CommonName: "margay node without a cluster"}, NotBefore: time.Now(), NotAfter: time.Now().AddDate(1, 0, 0),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}
