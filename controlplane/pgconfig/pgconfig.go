// SPDX-License-Identifier: Apache-2.0

// Package pgconfig parses the connection strings of Postgres, for the control plane and the outbox relay.
//
// It differs from pgx in one default. Without an sslmode, pgx accepts any certificate, and sends the password
// in clear if the server declines TLS. Here, each host other than loopback or a Unix socket gets verify-full.
//
// This package is not an API: it changes freely between releases.
package pgconfig

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

// namesMode matches an sslmode in a URL, or among keywords and values.
var namesMode = regexp.MustCompile(`(^|[?&\s])sslmode\s*=\s*'?\w`)

// Parse parses a URL, or keywords and values, together with the PG variables of the environment. It accepts
// and removes the pool_ parameters of an application's URL. Its errors do not show the password.
func Parse(text string) (*pgx.ConnConfig, error) {
	pool, err := pgxpool.ParseConfig(text)
	if err != nil {
		return nil, err
	}
	c := pool.ConnConfig
	// pgx does not report whether its default, prefer, was chosen.
	if !namesMode.MatchString(text) && os.Getenv("PGSSLMODE") == "" && hasDefaultMode(c) {
		verifyRemoteHosts(c)
	}
	return c, nil
}

// Targets lists each host once for each TLS setting that sslmode allows.
func Targets(c *pgx.ConnConfig) []*pgconn.FallbackConfig {
	return append([]*pgconn.FallbackConfig{{Host: c.Host, Port: c.Port, TLSConfig: c.TLSConfig}}, c.Fallbacks...)
}

func isLocal(to *pgconn.FallbackConfig) bool {
	network, _ := pgconn.NetworkAddress(to.Host, to.Port)
	return network == "unix" || to.Host == "localhost" || net.ParseIP(to.Host).IsLoopback()
}

// hasDefaultMode reports whether the remote hosts have the settings that pgx gives them without an sslmode. A
// service file or ssl=true may have chosen others.
func hasDefaultMode(c *pgx.ConnConfig) bool {
	remote := slices.DeleteFunc(Targets(c), isLocal)
	if len(remote) == 0 || remote[0].TLSConfig == nil {
		return false
	}
	// Direct negotiation has no attempt without TLS.
	return c.SSLNegotiation == "direct" || (len(remote) > 1 && remote[1].TLSConfig == nil)
}

func verifyRemoteHosts(c *pgx.ConnConfig) {
	c.Fallbacks = slices.DeleteFunc(c.Fallbacks, func(to *pgconn.FallbackConfig) bool { return to.TLSConfig == nil && !isLocal(to) })
	for _, to := range Targets(c) {
		if !isLocal(to) {
			// The change is in place, because pgx finds the client certificate by the address of a tls.Config.
			to.TLSConfig.InsecureSkipVerify = false
			to.TLSConfig.ServerName = to.Host
		}
	}
}

// Unverified reports whether c allows a connection to another host without checking its identity.
func Unverified(c *pgx.ConnConfig) bool {
	return slices.ContainsFunc(Targets(c), func(to *pgconn.FallbackConfig) bool {
		return !isLocal(to) && (to.TLSConfig == nil || to.TLSConfig.InsecureSkipVerify)
	})
}

// WithRemedy adds the remedy to a failure to verify a server. It returns any other error as it is.
func WithRemedy(err error) error {
	mismatch, isMismatch := errors.AsType[x509.HostnameError](err)
	switch {
	case err == nil:
		return nil
	case isMismatch && len(mismatch.Certificate.DNSNames)+len(mismatch.Certificate.IPAddresses) == 0:
		// libpq would accept the common name, but Go ignores it, so no name in the URL can match.
		return fmt.Errorf("%w: the server's certificate has only a common name: set sslmode=verify-ca and give its CA as sslrootcert, "+
			"or issue one with a subject alternative name", err)
	case isMismatch:
		return fmt.Errorf("%w: use a name that the server's certificate lists, or set sslmode=verify-ca and give its CA as sslrootcert", err)
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return fmt.Errorf("%w: give the server's CA as sslrootcert", err)
	case allowedPlaintext(err): // a refusal of TLS is then not the cause
		return err
	case strings.Contains(err.Error(), "server refused TLS connection"): // pgx has no type for it
		return fmt.Errorf("%w: turn on TLS in Postgres, or set sslmode=disable if you trust the network with the password and the data", err)
	}
	return err
}

// allowedPlaintext reports whether err is the failure of a connection that could also do without TLS.
func allowedPlaintext(err error) bool {
	failed, ok := errors.AsType[*pgconn.ConnectError](err)
	if !ok {
		return false
	}
	targets := Targets(&pgx.ConnConfig{Config: *failed.Config})
	return slices.ContainsFunc(targets, func(to *pgconn.FallbackConfig) bool { return to.TLSConfig == nil })
}
