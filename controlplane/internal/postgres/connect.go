// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"margay.dev/wire/netdial"
	"margay.dev/wire/wait"
)

const (
	// nextHostDelay is how long a connection attempt runs before the next host is tried too.
	nextHostDelay = 250 * time.Millisecond
	// hangMemory is how long a connection timeout is reported without another attempt. It spans the
	// pause between two health checks and the second check's own attempt.
	hangMemory = 5 * time.Second
)

var errReplaced = errors.New("the Postgres server was restarted or replaced")

// purpose is what a connection is used for.
type purpose int

const (
	forStore purpose = iota
	forChecks
	forNotifications
)

// connector finds the primary among the hosts of a connection string. It is safe for concurrent use.
type connector struct {
	source Source

	mu      sync.Mutex
	server  *server // the server of the latest connection; nil before the first
	hang    error   // error of the latest attempt, if it timed out
	hangEnd time.Time
}

// server is one run of a Postgres server.
type server struct {
	started string // identifies it, also behind a proxy or a moving address
	host    string
	port    uint16
	ip      string
	// replaced ends when a new connection leads to another server.
	replaced context.Context //nolint:containedctx // a signal for context.AfterFunc, not a request's context
	replace  context.CancelFunc
}

// connection is a connection to a server.
type connection struct {
	*pgx.Conn
	server     *server
	searchPath string
}

// hostErrors holds the error of each host.
type hostErrors []error

func (e hostErrors) Error() string   { return errors.Join(e...).Error() }
func (e hostErrors) Unwrap() []error { return e }

// connect returns a connection to the primary. While the hosts hang, the store gets an error at once,
// so that requests can go to another instance. The other purposes keep trying.
func (c *connector) connect(ctx context.Context, use purpose) (*connection, error) {
	c.mu.Lock()
	last, hang, hanging := c.server, c.hang, time.Now().Before(c.hangEnd)
	c.mu.Unlock()
	if use == forStore && hanging {
		return nil, hang
	}
	cfg, err := c.source.config()
	if err != nil {
		return nil, hostErrors{err}
	}
	searchPath := cfg.RuntimeParams["search_path"]
	delete(cfg.RuntimeParams, "search_path") // poolers refuse it; see settingsSQL
	if use != forNotifications {
		// Behind a pooler, any connection may get notifications, which pgx would keep.
		cfg.OnNotification = func(*pgconn.PgConn, *pgconn.Notification) {}
	}
	hosts := splitHosts(cfg)
	if last != nil {
		i := max(0, slices.IndexFunc(hosts, func(h *pgx.ConnConfig) bool { return h.Host == last.host && h.Port == last.port }))
		hosts = slices.Concat(hosts[i:], hosts[:i])
	}
	conn, err := race(ctx, hosts, func(ctx context.Context, host *pgx.ConnConfig) (*connection, error) {
		return dial(ctx, host, use, last)
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		if ctx.Err() == nil && (errors.Is(err, context.DeadlineExceeded) || pgconn.Timeout(err)) {
			c.hang, c.hangEnd = err, time.Now().Add(hangMemory)
		}
		return nil, err
	}
	if c.server == nil || c.server.started != conn.server.started {
		if c.server != nil {
			c.server.replace()
		}
		c.server = conn.server
		c.server.replaced, c.server.replace = context.WithCancel(context.Background())
	}
	conn.server, conn.searchPath, c.hangEnd = c.server, searchPath, time.Time{}
	return conn, nil
}

// race tries the hosts in order, and starts the next attempt whenever one fails or nextHostDelay
// passes. It returns the first connection, or a [hostErrors].
func race(ctx context.Context, hosts []*pgx.ConnConfig, dial func(context.Context, *pgx.ConnConfig) (*connection, error)) (*connection, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var winner atomic.Pointer[connection]
	var attempts sync.WaitGroup
	errs, failed := make(hostErrors, len(hosts)), make(chan struct{}, len(hosts))
	for i, host := range hosts {
		if i > 0 {
			wait.SleepOrWake(ctx, nextHostDelay, failed)
		}
		if errs[i] = ctx.Err(); errs[i] != nil {
			continue
		}
		attempts.Go(func() {
			var conn *connection
			switch conn, errs[i] = dial(ctx, host); {
			case errs[i] != nil:
				failed <- struct{}{}
			case winner.CompareAndSwap(nil, conn):
				cancel()
			default:
				conn.close(ctx)
			}
		})
	}
	attempts.Wait()
	if conn := winner.Load(); conn != nil {
		return conn, nil
	}
	return nil, errs
}

// dial connects to one host. Each of its addresses has the connection timeout, and the address of the
// last server comes first.
func dial(ctx context.Context, host *pgx.ConnConfig, use purpose, last *server) (*connection, error) {
	dialAddress := host.DialFunc
	host.LookupFunc = func(ctx context.Context, name string) ([]string, error) {
		ips, err := netdial.LookupHost(ctx, name)
		if last != nil && slices.Contains(ips, last.ip) {
			i := slices.Index(ips, last.ip)
			ips = slices.Concat(ips[i:], ips[:i])
		}
		return ips, err
	}
	// After a timeout, pgx dials again to cancel the statement. If a commit is waiting for a
	// synchronous standby, that would make it visible although a failover can still lose it.
	var established atomic.Bool
	host.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		if use == forStore && established.Load() {
			return nil, errors.ErrUnsupported
		}
		return dialAddress(ctx, network, address)
	}
	opened, err := pgx.ConnectConfig(ctx, host)
	if err != nil {
		return nil, err
	}
	established.Store(true)
	conn := &connection{Conn: opened, server: &server{host: host.Host, port: host.Port}}
	conn.server.ip, _, _ = net.SplitHostPort(opened.PgConn().Conn().RemoteAddr().String()) // empty for a Unix socket
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	if err := conn.QueryRow(ctx, `SELECT extract(epoch FROM pg_postmaster_start_time())::text`).Scan(&conn.server.started); err != nil {
		conn.close(ctx)
		return nil, fmt.Errorf("query %s:%d: %w", host.Host, host.Port, err)
	}
	return conn, nil
}

// within calls f with a context that ends after the timeout without progress, or when the server has been replaced.
func (c *connection) within(ctx context.Context, timeout time.Duration, f func(context.Context) error) error {
	ctx, cancel := wait.WithStallTimeout(ctx, timeout)
	defer cancel()
	defer context.AfterFunc(c.server.replaced, cancel)()
	err := f(ctx)
	if errors.Is(err, context.Canceled) && c.server.replaced.Err() != nil {
		return errReplaced
	}
	return err
}

func (c *connection) close(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), queryTimeout)
	defer cancel()
	_ = c.Close(ctx) // the socket is closed in any case
}

// settingsSQL starts every transaction. Its settings end with the transaction, so that a pooler may
// change the session in between.
//
// A generation must be durable before a broker sees it; stronger settings of synchronous_commit are
// kept. The lock timeout ends the statements that this package has abandoned.
const settingsSQL = `
SELECT set_config('lock_timeout', '10s', true),
    CASE WHEN current_setting('synchronous_commit') = 'off' THEN set_config('synchronous_commit', 'on', true) END,
    CASE WHEN $1::text <> '' THEN set_config('search_path', $1::text, true) END`

// query runs one statement as a transaction, in one round trip, and passes its rows to scan.
func (c *connection) query(ctx context.Context, timeout time.Duration, scan func(pgx.Rows) error, sql string, args ...any) error {
	return c.within(ctx, timeout, func(ctx context.Context) error {
		var b pgx.Batch
		b.Queue(settingsSQL, c.searchPath)
		b.Queue(sql, args...).Query(func(rows pgx.Rows) error {
			for rows.Next() {
				wait.Progress(ctx)
				if err := scan(rows); err != nil {
					return err
				}
			}
			return nil
		})
		return c.SendBatch(ctx, &b).Close()
	})
}

// into returns a scan function for a result of at most one row.
func into(values ...any) func(pgx.Rows) error {
	return func(rows pgx.Rows) error { return rows.Scan(values...) }
}
