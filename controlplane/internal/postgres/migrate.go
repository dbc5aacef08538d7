// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"context"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/pressly/goose/v3"

	"margay.dev/controlplane/catalog"
)

//go:embed migrations/*.sql
var migrations embed.FS

const (
	migrateTimeout = time.Minute
	migrateLock    = 0x6d6172676179 // "margay"
)

// migrate brings the schema up to date and refuses a newer one.
func migrate(ctx context.Context, cfg *pgx.ConnConfig) (err error) {
	ctx, cancel := context.WithTimeout(ctx, migrateTimeout)
	defer cancel()
	// The advisory lock serializes instances that start together. Unlike goose's own, it also covers
	// the creation of the version table. Closing the connection releases it.
	db := stdlib.OpenDB(*cfg, stdlib.OptionAfterConnect(func(ctx context.Context, conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, `SELECT pg_advisory_lock($1)`, int64(migrateLock))
		return err
	}))
	db.SetMaxOpenConns(1)
	defer func() { err = errors.Join(err, db.Close()) }()
	files, err := fs.Sub(migrations, "migrations")
	if err != nil {
		return err
	}
	p, err := goose.NewProvider(goose.DialectPostgres, db, files,
		goose.WithTableName("margay_migrations"), goose.WithDisableGlobalRegistry(true))
	if err != nil {
		return err
	}
	current, latest, err := p.GetVersions(ctx)
	switch {
	case err != nil || current == latest:
		return err
	case current > latest:
		return fmt.Errorf("%w: its schema is %d, this program supports up to %d: use the newer program", catalog.ErrNewer, current, latest)
	}
	_, err = p.Up(ctx)
	return err
}
