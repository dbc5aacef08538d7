// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"margay.dev/controlplane/pgconfig"
	"margay.dev/internal/userinput"
)

// Source says where the connection string comes from. It is read for each new connection, together
// with the password file and the certificates that it names, so all of them can be rotated.
type Source struct {
	URL string
	// File holds the connection string. It is used if URL is empty.
	File string
	// Cluster, if set, keeps [Open] from choosing another cluster's tables later on the search path.
	Cluster string
}

// config reads and parses the connection string. Its errors do not show the password.
func (s Source) config() (*pgx.ConnConfig, error) {
	url := s.URL
	if url == "" {
		text, err := userinput.ReadText(s.File)
		if err != nil {
			return nil, fmt.Errorf("read the Postgres URL: %w", err)
		}
		// An empty string would select the local default server.
		if url = strings.TrimSpace(string(text)); url == "" {
			return nil, fmt.Errorf("read the Postgres URL: %s is empty", s.File)
		}
	}
	c, err := pgconfig.Parse(url)
	if err != nil {
		return nil, err
	}
	c.DefaultQueryExecMode = pgx.QueryExecModeExec // a prepared statement would need a session
	if c.ConnectTimeout == 0 {
		c.ConnectTimeout = queryTimeout
	}
	if c.RuntimeParams["application_name"] == "" {
		c.RuntimeParams["application_name"] = "margay"
	}
	return c, nil
}

// Check returns an error if the connection string cannot be read or parsed.
func (s Source) Check() error {
	_, err := s.config()
	return err
}

// Unverified reports whether the connection string allows a connection to another host without
// checking its identity.
func (s Source) Unverified() bool {
	c, err := s.config()
	return err == nil && pgconfig.Unverified(c)
}

// splitHosts returns one configuration for each host. A standby is refused by default, so that the
// host's next address is tried. If there are several hosts, so is any other read-only server.
func splitHosts(c *pgx.ConnConfig) (hosts []*pgx.ConnConfig) {
	all := pgconfig.Targets(c)
	for first := 0; first < len(all); {
		end := first + 1
		for end < len(all) && all[end].Host == all[first].Host && all[end].Port == all[first].Port {
			end++
		}
		hosts = append(hosts, withTargets(c, first, end))
		first = end
	}
	validate := pgconn.ValidateConnectTargetSessionAttrsReadWrite
	if len(hosts) == 1 {
		validate = refuseStandby
	}
	for _, h := range hosts {
		if h.ValidateConnect == nil {
			h.ValidateConnect = validate
		}
	}
	return hosts
}

// withTargets returns a copy of c that has only its targets from first up to end.
func withTargets(c *pgx.ConnConfig, first, end int) *pgx.ConnConfig {
	h := c.Copy()
	// The targets must be the copy's own, because pgx finds the client certificate by the address
	// of a tls.Config.
	own := pgconfig.Targets(h)[first:end]
	h.Host, h.Port, h.TLSConfig = own[0].Host, own[0].Port, own[0].TLSConfig
	h.Fallbacks = own[1:]
	return h
}

func refuseStandby(ctx context.Context, conn *pgconn.PgConn) error {
	results, err := conn.Exec(ctx, `SELECT 1 WHERE pg_is_in_recovery()`).ReadAll()
	if err == nil && len(results[0].Rows) > 0 {
		return errStandby
	}
	return err
}
