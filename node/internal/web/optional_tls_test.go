// SPDX-License-Identifier: Apache-2.0

package web

import (
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

func TestOnePortServesTLSAndPlainHTTP(t *testing.T) {
	lender := httptest.NewUnstartedServer(nil) // it lends its certificate, and a client that trusts it
	lender.EnableHTTP2 = true
	lender.StartTLS()
	defer lender.Close()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := NewServer(http.NotFoundHandler(), slog.New(slog.DiscardHandler))
	s.ReadHeaderTimeout = time.Hour // only the shutdown may end the silent connection
	ended := make(chan error, 1)
	go func() { ended <- ServeOptionalTLS(s, l, &tls.Config{Certificates: lender.TLS.Certificates}) }()

	silent, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	for scheme, want := range map[string]string{"http://": "HTTP/1.1", "https://": "HTTP/2.0"} {
		res, err := lender.Client().Get(scheme + l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if res.StatusCode != http.StatusNotFound || res.Proto != want {
			t.Errorf("%s: got %s over %s", scheme, res.Status, res.Proto)
		}
	}

	s.Close()
	if err := <-ended; !errors.Is(err, http.ErrServerClosed) {
		t.Errorf("the server ended with %v", err)
	}
	if _, err := silent.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the silent connection: %v", err)
	}
}
