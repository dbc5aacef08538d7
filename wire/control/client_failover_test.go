// SPDX-License-Identifier: Apache-2.0

package control

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/wire/code"
)

func TestClientFailsOver(t *testing.T) {
	frozen, err := net.Listen("tcp", "127.0.0.1:0") // connects, but never responds
	if err != nil {
		t.Fatal(err)
	}
	defer frozen.Close()
	noDatabase := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/livez" {
			problem(w, code.New(code.Unavailable, "no database"))
		}
	}))
	defer noDatabase.Close()
	var deletes atomic.Int32
	healthy := newPlane(t, func(http.ResponseWriter, *http.Request) { deletes.Add(1) })
	dead := httptest.NewServer(nil)
	dead.Close()
	stuck := newClient(t, ClientConfig{Address: noDatabase.URL + ",http://" + frozen.Addr().String(), Token: "t1", Timeout: 2 * time.Second})
	if err := stuck.DeleteStream(t.Context(), "t", "n", "s", 1); !tryAnother(err) {
		t.Errorf("no instance could apply the change, but got %v", err)
	}
	for _, first := range []string{dead.URL, "http://" + frozen.Addr().String(), noDatabase.URL} {
		for _, cfg := range []ClientConfig{{Token: healthy.good.Load().(string)}, {APIKey: "key"}} {
			cfg.Address, cfg.Timeout = first+", "+healthy.URL, time.Minute
			if err := newClient(t, cfg).DeleteStream(t.Context(), "t", "n", "s", 1); err != nil || deletes.Swap(0) != 1 {
				t.Errorf("%+v: %v", cfg, err)
			}
		}
	}
}

func TestChangeWithUnknownOutcomeIsNotRepeated(t *testing.T) {
	var deletes atomic.Int32
	p := newPlane(t, func(http.ResponseWriter, *http.Request) {
		deletes.Add(1)
		panic(http.ErrAbortHandler)
	})
	err := newClient(t, ClientConfig{Address: p.URL + "," + p.URL, Token: "t1"}).DeleteStream(t.Context(), "t", "n", "s", 1)
	if !errors.Is(err, code.OutcomeUnknown) || deletes.Load() != 1 {
		t.Errorf("%d attempts: %v", deletes.Load(), err)
	}
}

// instance serves every request with a handler, and returns its URL.
func instance(t *testing.T, serve http.HandlerFunc) string {
	t.Helper()
	s := httptest.NewServer(serve)
	t.Cleanup(s.Close)
	return s.URL
}

func TestHalfFailedInstanceIsNotTheFinalError(t *testing.T) {
	untrusted := httptest.NewUnstartedServer(nil)
	untrusted.Config.ErrorLog = log.New(io.Discard, "", 0)
	untrusted.StartTLS()
	defer untrusted.Close()
	dead := httptest.NewServer(nil)
	dead.Close()
	healthy := instance(t, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `{"name":"healthy"}`) })
	for name, first := range map[string]string{
		"wrong certificate": untrusted.URL,
		"another server":    instance(t, http.NotFound),
		"hanging database": instance(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/readyz" {
				w.WriteHeader(http.StatusServiceUnavailable)
			} else if r.URL.Path != "/livez" {
				<-r.Context().Done()
			}
		}),
		"stale cache": instance(t, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Margay-Stale", "true")
			if r.Method != http.MethodGet {
				problem(w, code.New(code.Unavailable, "no database"))
			} else {
				io.WriteString(w, `{"name":"stale"}`)
			}
		}),
	} {
		t.Run(name, func(t *testing.T) {
			client := func(second string) *Client {
				return newClient(t, ClientConfig{
					Address: first + "," + second, Token: "t", Timeout: 20 * time.Second, TLS: &tls.Config{RootCAs: x509.NewCertPool()},
				})
			}
			if got, err := client(healthy).Tenancy().Tenants().Get(t.Context(), "t"); err != nil || got.Name != "healthy" {
				t.Errorf("a read got %q, %v", got.Name, err)
			}
			if err := client(healthy).DeleteStream(t.Context(), "t", "n", "s", 1); err != nil {
				t.Errorf("a change got %v", err)
			}
			if name == "hanging database" {
				return
			}
			got, err := client(dead.URL).Tenancy().Tenants().Get(t.Context(), "t")
			if got.Name != "stale" && !errors.Is(err, code.Unavailable) {
				t.Errorf("with the other instance down, a read got %v", err)
			}
			if _, named := errors.AsType[x509.UnknownAuthorityError](err); named != (first == untrusted.URL) {
				t.Errorf("whether the error names a certificate: %v, in %v", named, err)
			}
		})
	}
}

func TestChangeThatWasNeverSentIsRefused(t *testing.T) {
	frozen, err := net.Listen("tcp", "127.0.0.1:0") // never completes a handshake
	if err != nil {
		t.Fatal(err)
	}
	defer frozen.Close()
	c := newClient(t, ClientConfig{Address: "https://" + frozen.Addr().String(), Token: "t", Timeout: 100 * time.Millisecond})
	if err := c.DeleteStream(t.Context(), "t", "n", "s", 1); code.From(err).Class != code.ClassRefused {
		t.Errorf("got %v of class %v", err, code.From(err).Class)
	}
}

func TestClientFailsOverToAnInstanceThatATokenListed(t *testing.T) {
	serve := func(response *TokenResponse) *httptest.Server {
		s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { json.NewEncoder(w).Encode(response) }))
		t.Cleanup(s.Close)
		return s
	}
	second := serve(&TokenResponse{Token: "second"})
	first := serve(&TokenResponse{Token: "first", Instances: second.URL})
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: first.Certificate().Raw})
	c, err := NewClient(ClientConfig{Address: first.URL, CA: ca, APIKey: "key"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, want := range []string{"first", "second"} {
		if got, err := c.Exchange(t.Context()); err != nil || got.Token != want {
			t.Fatalf("got %q, want %q: %v", got.Token, want, err)
		}
		first.Close()
	}
}

func TestClientAddsOnlyTheNewestCAOfItsOwnCluster(t *testing.T) {
	// The letter is the cluster, and the digit the generation.
	parse := func(names string) (all []*x509.Certificate) {
		for name := range strings.FieldsSeq(names) {
			all = append(all, &x509.Certificate{Raw: []byte(name), Subject: pkix.Name{CommonName: name[:1], SerialNumber: name[1:]}})
		}
		return all
	}
	for name, c := range map[string]struct{ have, listed, want string }{
		"a rotation begins":           {"a", "a2 a", "a2 a"},
		"it ends":                     {"a2 a", "a2", "a2"},
		"the operator's CA stays":     {"x a2 a", "a2", "x a2"},
		"nothing has changed":         {"a2 a", "a2 a", ""},
		"an instance missed the end":  {"a2", "a2 a", ""},
		"an instance missed the next": {"a3 a2", "a2", ""},
		"another cluster":             {"x", "a2 a", ""},
		"the system's roots":          {"", "a2 a", ""},
		"a malformed list":            {"a", "", ""},
	} {
		var got []string
		for _, ca := range mergeCAs(parse(c.have), parse(c.listed)) {
			got = append(got, string(ca.Raw))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
