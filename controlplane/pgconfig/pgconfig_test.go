// SPDX-License-Identifier: Apache-2.0

package pgconfig

import (
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
)

// attempts returns how each target of c is reached, in order.
func attempts(c *pgx.ConnConfig) string {
	var all []string
	for _, to := range Targets(c) {
		switch {
		case to.TLSConfig == nil:
			all = append(all, "plain")
		case to.TLSConfig.InsecureSkipVerify:
			all = append(all, "unverified")
		default:
			all = append(all, to.TLSConfig.ServerName)
		}
	}
	return strings.Join(all, " ")
}

func TestRemoteHostsAreVerifiedUnlessAModeIsChosen(t *testing.T) {
	services := filepath.Join(t.TempDir(), "services")
	if err := os.WriteFile(services, []byte("[silent]\nhost=db\n[open]\nhost=db\nsslmode=disable\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PGSERVICEFILE", services)
	t.Setenv("PGHOST", "env")
	for _, c := range []struct{ text, mode, want string }{
		{"postgres://u:p@db/shop", "", "db"},
		{"postgres://10.0.0.1/shop?sslsni=0&pool_max_conns=3", "", "10.0.0.1"},
		{"postgres:///shop", "", "env"},
		{"host=db", "", "db"},
		{"postgres://db/shop?sslmode=", "", "db"},
		{"postgres://db/shop?sslnegotiation=direct", "", "db"},
		{"service=silent", "", "db"},
		{"host=/run/postgresql,a,localhost,b", "", "plain a unverified plain b"},
		{"postgres://127.0.0.1,[::1]/shop", "", "unverified plain unverified plain"},
		{"postgres://db/shop?sslmode=prefer", "", "unverified plain"},
		{"host=db sslmode = 'prefer'", "", "unverified plain"},
		{"postgres://db/shop", "prefer", "unverified plain"},
		{"postgres://db/shop", "disable", "plain"},
		{"postgres://a,b/shop?ssl=true", "", "unverified unverified"},
		{"service=open", "", "plain"},
	} {
		t.Setenv("PGSSLMODE", c.mode)
		parsed, err := Parse(c.text)
		if err != nil {
			t.Fatal(err)
		}
		if got := attempts(parsed); got != c.want {
			t.Errorf("%s with PGSSLMODE=%s: got %q, want %q", c.text, c.mode, got, c.want)
		}
	}
}

func TestServerThatDeclinesTLSGetsNothing(t *testing.T) {
	t.Setenv("PGSSLMODE", "")
	c, err := Parse("postgres://app:secret@db.example.com/shop")
	if err != nil {
		t.Fatal(err)
	}
	ours, theirs := net.Pipe()
	rest := make(chan []byte, 1)
	go func() {
		_, _ = io.ReadFull(theirs, make([]byte, 8)) // the request for TLS
		_, _ = theirs.Write([]byte("N"))
		sent, _ := io.ReadAll(theirs)
		rest <- sent
	}()
	dials := 0
	c.LookupFunc = func(_ context.Context, host string) ([]string, error) { return []string{host}, nil }
	c.DialFunc = func(context.Context, string, string) (net.Conn, error) {
		dials++
		return ours, nil
	}
	_, err = pgx.ConnectConfig(t.Context(), c)
	if err == nil || !strings.Contains(WithRemedy(err).Error(), "sslmode=disable") {
		t.Errorf("got %v", WithRemedy(err))
	}
	if sent := <-rest; dials != 1 || len(sent) > 0 {
		t.Errorf("the server got %d connections and %q", dials, sent)
	}
}

func TestFailureAfterAnAllowedRefusalOfTLSDoesNotBlameTLS(t *testing.T) {
	t.Setenv("PGSSLMODE", "")
	c, err := Parse("postgres://app:secret@127.0.0.1/shop")
	if err != nil {
		t.Fatal(err)
	}
	ours, theirs := net.Pipe()
	go func() {
		_, _ = io.ReadFull(theirs, make([]byte, 8)) // the request for TLS
		_, _ = theirs.Write([]byte("N"))
	}()
	cause := errors.New("another cause")
	dials := 0
	c.DialFunc = func(context.Context, string, string) (net.Conn, error) {
		dials++
		if dials > 1 {
			return nil, cause
		}
		return ours, nil
	}
	_, err = pgx.ConnectConfig(t.Context(), c)
	if err = WithRemedy(err); !errors.Is(err, cause) || strings.Contains(err.Error(), "turn on TLS") {
		t.Errorf("got %v", err)
	}
}

func TestAdviceForACertificateDependsOnWhetherItListsNames(t *testing.T) {
	for want, names := range map[string][]string{"only a common name: set sslmode=verify-ca": nil, "use a name": {"other"}} {
		certificate := &x509.Certificate{Subject: pkix.Name{CommonName: "db"}, DNSNames: names}
		if err := WithRemedy(certificate.VerifyHostname("db")); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("with the names %q: got %v, want %q", names, err, want)
		}
	}
}
