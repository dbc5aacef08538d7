// SPDX-License-Identifier: Apache-2.0

package outbox

import (
	"context"
	"database/sql/driver"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"margay.dev/controlplane/pgconfig"
	"margay.dev/internal/userinput"
)

// connectTimeout is the default time for each host. It leaves the relay time to try the next ones.
const connectTimeout = 3 * time.Second

// database is a [driver.Connector]. It reads the connection string for each new connection, together with
// the password file and the certificates that it names, so all of them can be rotated.
type database struct {
	url  string
	file string // holds the connection string if url is empty
}

// config parses the connection string. It returns the search path separately, because poolers refuse that
// parameter. Its errors do not show the password.
func (d database) config() (_ *pgx.ConnConfig, searchPath string, _ error) {
	url := d.url
	if url == "" {
		text, err := userinput.ReadText(d.file)
		if err != nil {
			return nil, "", fmt.Errorf("read the Postgres URL: %w", err)
		}
		url = strings.TrimSpace(string(text))
	}
	if url == "" { // it would select the local default server
		return nil, "", fmt.Errorf("read the Postgres URL: %s is empty", d.file)
	}
	c, err := pgconfig.Parse(url)
	if err != nil {
		return nil, "", err
	}
	c.DefaultQueryExecMode = pgx.QueryExecModeExec // a prepared statement would need a session
	if c.ConnectTimeout == 0 {
		c.ConnectTimeout = connectTimeout
	}
	if c.ValidateConnect == nil { // of several hosts, take the primary
		c.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	}
	if c.RuntimeParams["application_name"] == "" {
		c.RuntimeParams["application_name"] = "margay outbox"
	}
	searchPath = c.RuntimeParams["search_path"]
	delete(c.RuntimeParams, "search_path")
	return c, searchPath, nil
}

// Connect opens a connection.
func (d database) Connect(ctx context.Context) (driver.Conn, error) {
	c, _, err := d.config()
	if err != nil {
		return nil, err
	}
	conn, err := stdlib.GetConnector(*c).Connect(ctx)
	return conn, pgconfig.WithRemedy(err)
}

// Driver returns pgx's driver.
func (database) Driver() driver.Driver { return stdlib.GetDefaultDriver() }
