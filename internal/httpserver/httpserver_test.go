// SPDX-License-Identifier: Apache-2.0

package httpserver

import (
	"bytes"
	"crypto/tls"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestOnlyTrustedProxiesNameTheCaller(t *testing.T) {
	var p Proxies
	if err := p.UnmarshalText([]byte("10.0.0.0/8, ::1")); err != nil {
		t.Fatal(err)
	}
	for _, tc := range [][3]string{
		{"192.0.2.9:1", "192.0.2.1", "192.0.2.9:1"},
		{"10.0.0.1:1", "", "10.0.0.1:1"},
		{"10.0.0.1:1", "192.0.2.1", "192.0.2.1:0"},
		{"10.0.0.1:1", "192.0.2.7, 192.0.2.1, 10.0.0.2", "192.0.2.1:0"},
		{"10.0.0.1:1", "192.0.2.7|192.0.2.1:4711", "192.0.2.1:0"},
		{"10.0.0.1:1", "192.0.2.7, unknown", "10.0.0.1:1"},
		{"[::ffff:10.0.0.1]:1", "2001:db8::1", "[2001:db8::1]:0"},
		{"[::1]:1", "10.0.0.2", "10.0.0.2:0"},
	} {
		r := &http.Request{RemoteAddr: tc[0], Header: http.Header{"X-Forwarded-For": strings.Split(tc[1], "|")}}
		p.Handler(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if r.RemoteAddr != tc[2] {
				t.Errorf("%q: got %s", tc, r.RemoteAddr)
			}
		})).ServeHTTP(nil, r)
	}
	if p.UnmarshalText([]byte("proxy.example.com")) == nil {
		t.Error("a host name was accepted")
	}
}

func TestPanicsAndOldTLSAreVisible(t *testing.T) {
	var logged bytes.Buffer
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic("a bug") }))
	s.Config.ErrorLog, s.TLS = ErrorLog(slog.New(slog.NewTextHandler(&logged, nil))), &tls.Config{MinVersion: tls.VersionTLS13}
	s.StartTLS()
	for _, version := range []uint16{tls.VersionTLS13, tls.VersionTLS12, tls.VersionTLS12} {
		transport := s.Client().Transport.(*http.Transport).Clone()
		transport.TLSClientConfig.MaxVersion = version
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, s.URL, nil)
		if resp, err := transport.RoundTrip(req); err == nil {
			resp.Body.Close()
			t.Errorf("TLS version %x: %s", version, resp.Status)
		}
	}
	s.Close()
	if text := logged.String(); !strings.Contains(text, `level=ERROR msg="http: panic`) || strings.Count(text, "enable TLS 1.3") != 1 {
		t.Errorf("logged:\n%s", text)
	}
}
