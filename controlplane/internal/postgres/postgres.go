// SPDX-License-Identifier: Apache-2.0

// Package postgres stores the catalog's rows in PostgreSQL, for any number of control-plane
// instances. Each load and each commit is one SQL statement, so no transaction waits for a client.
package postgres

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
)

const (
	// queryTimeout bounds connecting and each incremental load. It is below the clients' default
	// timeout, so that they learn the cause.
	queryTimeout = 3 * time.Second
	// bulkTimeout bounds statements that may move the whole catalog.
	bulkTimeout = 20 * time.Second
	channel     = "margay_catalog"
)

// DB is a connection pool that implements store.Backend.
type DB struct {
	pool *pgxpool.Pool
}

// ParseURL parses a connection string. Its errors do not show the password.
func ParseURL(url string) (*pgxpool.Config, error) {
	cfg, err := pgxpool.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	cfg.MaxConns = 2 // one for the store, one for health checks
	c := cfg.ConnConfig
	if c.ConnectTimeout == 0 {
		c.ConnectTimeout = queryTimeout
	}
	if c.RuntimeParams["application_name"] == "" {
		c.RuntimeParams["application_name"] = "margay"
	}
	cfg.AfterConnect = func(ctx context.Context, conn *pgx.Conn) error {
		// A generation must be durable before a broker sees it. Stronger settings are kept.
		_, err := conn.Exec(ctx, `SELECT set_config('synchronous_commit', 'on', false) WHERE current_setting('synchronous_commit') = 'off'`)
		return err
	}
	return cfg, nil
}

// Unverified reports whether url allows a connection to another host without checking its identity.
func Unverified(url string) bool {
	c, err := pgconn.ParseConfig(url)
	if err != nil {
		return false
	}
	for _, to := range append(c.Fallbacks, &pgconn.FallbackConfig{Host: c.Host, TLSConfig: c.TLSConfig}) {
		local := to.Host == "localhost" || strings.HasPrefix(to.Host, "/") || net.ParseIP(to.Host).IsLoopback()
		if !local && (to.TLSConfig == nil || to.TLSConfig.InsecureSkipVerify) {
			return true
		}
	}
	return false
}

// Open connects and migrates the schema. If trying again may help, the error wraps
// catalog.ErrUnavailable.
func Open(ctx context.Context, url string) (*DB, error) {
	cfg, err := ParseURL(url)
	if err != nil {
		return nil, err
	}
	if err := migrate(ctx, cfg.ConnConfig); err != nil {
		if misconfigured(err) {
			return nil, fmt.Errorf("open postgres: %w", err)
		}
		return nil, fmt.Errorf("%w: %w", catalog.ErrUnavailable, err)
	}
	pool, err := pgxpool.NewWithConfig(context.WithoutCancel(ctx), cfg)
	if err != nil {
		return nil, err
	}
	return &DB{pool}, nil
}

// misconfigured recognizes a wrong password, database, schema or privilege.
func misconfigured(err error) bool {
	for _, class := range []string{"28", "3D", "3F", "42501"} {
		if strings.HasPrefix(sqlState(err), class) {
			return true
		}
	}
	return errors.Is(err, catalog.ErrNewer)
}

func sqlState(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	return ""
}

// unavailable reports a failure that changed nothing. It drops the pool's connections, which may
// lead to a server that has been demoted.
func (db *DB) unavailable(err error) error {
	db.pool.Reset()
	if sqlState(err) == "42P01" {
		err = fmt.Errorf("%w: restore a dump, or restart the control plane to rebuild the catalog from the brokers", err)
	}
	return fmt.Errorf("%w: %w", catalog.ErrUnavailable, err)
}

// Close implements store.Backend.
func (db *DB) Close() error {
	db.pool.Close()
	return nil
}

// Load implements store.Backend.
func (db *DB) Load(ctx context.Context, since store.Head) ([]store.Row, bool, error) {
	if err := ctx.Err(); err != nil {
		return nil, false, err
	}
	// Cancelling a statement costs the connection, so only the timeouts do.
	ctx = context.WithoutCancel(ctx)
	rows, full, err := db.load(ctx, since)
	if err != nil && !errors.Is(err, context.DeadlineExceeded) {
		db.pool.Reset() // the server may have restarted
		rows, full, err = db.load(ctx, since)
	}
	if err != nil {
		return nil, false, db.unavailable(err)
	}
	return rows, full, nil
}

// loadSQL returns the rows after a commit, or all rows if that commit is unknown. The first column
// is the version that the result starts after.
const loadSQL = `
WITH since AS (
    SELECT coalesce(max(version), 0) AS version FROM (
        SELECT version, value FROM margay_rows WHERE kind = $1 AND key = $2 LIMIT 1
    ) c WHERE value->>'tag' = $3
)
SELECT (TABLE since), kind, key, value::text FROM margay_rows
WHERE version > (TABLE since) AND version <= (SELECT version FROM margay_head)`

func (db *DB) load(ctx context.Context, since store.Head) (rows []store.Row, full bool, err error) {
	quick, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	var tag string
	if err := db.pool.QueryRow(quick, `SELECT tag FROM margay_head`).Scan(&tag); err != nil || tag == since.Tag {
		return nil, false, err
	}
	ctx, cancel = context.WithTimeout(ctx, bulkTimeout)
	defer cancel()
	var after int64
	// Planned each time: a plan cached while the table was small would scan all of it.
	result, _ := db.pool.Query(ctx, loadSQL, pgx.QueryExecModeCacheDescribe, store.KindCommit, store.NumberKey(since.Version), since.Tag)
	rows, err = pgx.CollectRows(result, func(row pgx.CollectableRow) (r store.Row, err error) {
		return r, row.Scan(&after, &r.Kind, &r.Key, &r.Value)
	})
	if err == nil && len(rows) == 0 && tag != "" {
		err = errors.New("the tables margay_rows and margay_head are inconsistent; a restore may be in progress")
	}
	return rows, after == 0, err
}

// commitSQL writes rows only if it can move the head, and returns one row if it did.
const commitSQL = `
WITH head AS (
    UPDATE margay_head SET version = $3, tag = $4 WHERE version = $1 AND tag = $2 RETURNING version
), removed AS (
    DELETE FROM margay_rows r USING unnest($5::text[], $6::text[]) AS d (kind, key)
    WHERE r.kind = d.kind AND r.key = d.key AND EXISTS (TABLE head)
), written AS (
    INSERT INTO margay_rows (kind, key, value, version)
    SELECT kind, key, value::json, head.version
    FROM head, unnest($7::text[], $8::text[], $9::text[]) AS w (kind, key, value)
    ON CONFLICT (kind, key) DO UPDATE SET value = excluded.value, version = excluded.version
)
SELECT pg_notify('` + channel + `', $4) FROM head`

// Commit implements store.Backend.
func (db *DB) Commit(ctx context.Context, base, next store.Head, rows []store.Row) error {
	var put, remove struct{ kinds, keys, values []string }
	for _, r := range rows {
		to := &put
		if r.Value == nil {
			to = &remove
		}
		to.kinds, to.keys, to.values = append(to.kinds, r.Kind), append(to.keys, r.Key), append(to.values, string(r.Value))
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), bulkTimeout)
	defer cancel()
	result, err := db.pool.Exec(ctx, commitSQL, pgx.QueryExecModeCacheDescribe, base.Version, base.Tag, next.Version, next.Tag,
		remove.kinds, remove.keys, put.kinds, put.keys, put.values)
	var rejected *pgconn.PgError
	var connect *pgconn.ConnectError
	switch {
	case err == nil && result.RowsAffected() == 1:
		return nil
	case err == nil, sqlState(err) == "40001": // serialization failure, if the server defaults to a stricter isolation
		return store.ErrStale
	case pgconn.SafeToRetry(err), errors.As(err, &connect), errors.As(err, &rejected) && rejected.SeverityUnlocalized == "ERROR":
		return db.unavailable(err)
	}
	return fmt.Errorf("%w: %w", catalog.ErrUncertain, err)
}

// Writable returns an error unless the database accepts writes. It changes nothing.
func (db *DB) Writable(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	if _, err := db.pool.Exec(ctx, `UPDATE margay_head SET tag = tag WHERE false`); err != nil {
		return db.unavailable(err)
	}
	return nil
}
