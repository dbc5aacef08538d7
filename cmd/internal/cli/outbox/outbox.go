// SPDX-License-Identifier: Apache-2.0

// Package outbox implements `margay outbox`, which prints the table of a Postgres outbox and relays its rows.
package outbox

import (
	"context"
	"database/sql"
	"log/slog"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/client/outbox"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/family"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
)

type app struct{ *family.Base }

// Commands returns the package's top-level commands.
func Commands(base *family.Base) []*cobra.Command {
	a := &app{Base: base}
	return []*cobra.Command{
		command.Parent("outbox", "Publish the rows that applications commit to a Postgres table", a.relayCommand(), a.schemaCommand()),
	}
}

func (a *app) schemaCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "schema",
		Short: "Print the SQL that creates the table margay_outbox",
		Long: `Print the statements that create the table and its index, unless they exist. Add them to your
migrations, or pipe them to psql. They need Postgres 15 or later.`,
		Example: command.Examples("outbox schema", "", "--output json"),
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			statements := strings.TrimSpace(outbox.Schema)
			return a.PrintOutcome(map[string]string{"sql": outbox.Schema}, statements, a.Lines(statements))
		},
	}
}

func (a *app) relayCommand() *cobra.Command {
	var from database
	var once bool
	cmd := &cobra.Command{
		Use:   "relay",
		Short: "Publish the rows of the table margay_outbox, and delete them",
		Long: `Publish each committed row to its log with a dedup id, and delete the row once its record is
acknowledged. Any number of relays may share a table, also through PgBouncer. Run two: if none
returns within the log's dedup window after a crash, some rows are stored twice.

A row that can never be published stays in the table, with the reason in its column error. After any
other failure, such as a missing log or an outage, the rows wait and the relay retries. It logs both
to standard error.

To keep a password off the command line, set MARGAY_POSTGRES or PGPASSWORD. To change it without a
restart, use --postgres-file or PGPASSFILE.`,
		Example: command.Examples("outbox relay",
			"--postgres postgres://db.example.com/shop", "--postgres-file /run/secrets/shop-url --once"),
		Args:        cobra.NoArgs,
		Annotations: command.Writes(),
		RunE:        func(cmd *cobra.Command, _ []string) error { return a.relay(cmd.Context(), from, once) },
	}
	flags := cmd.Flags()
	flags.StringVar(&from.url, "postgres", "", "connection URL of the application's PostgreSQL database")
	flags.StringVar(&from.file, "postgres-file", "", "file with that URL, read again for each new connection")
	flags.BoolVar(&once, "once", false, "end as soon as no row waits; rows with an error do not count")
	command.FromEnvironment(flags, "postgres", "postgres-file")
	return cmd
}

func (a *app) relay(ctx context.Context, from database, once bool) error {
	if (from.url == "") == (from.file == "") {
		return exit.Misuse("give either --postgres or --postgres-file")
	}
	_, searchPath, err := from.config()
	if err != nil {
		return exit.Misuse("%w", err)
	}
	target, err := a.Conn.Target()
	if err != nil {
		return err
	}
	logger := a.logger()
	c, err := a.Conn.Connect(ctx, target, client.WithLogger(logger))
	if err != nil {
		return err
	}
	defer c.Close()
	db := sql.OpenDB(from)
	defer func() { _ = db.Close() }() // every transaction has ended
	db.SetMaxIdleConns(9)             // all that the relay uses
	// After a switchover, an open connection may lead to a server that has become read-only.
	db.SetConnMaxLifetime(time.Minute)
	if !once {
		logger.Info("relaying the table margay_outbox")
	}
	if err := outbox.Relay(ctx, db, c, outbox.Config{Logger: logger, Once: once, SearchPath: searchPath}); err != nil {
		do := "check the database's URL, and that it has the table that `margay outbox schema` prints; then repeat the command"
		if ctx.Err() != nil {
			do = "correct any failure that was logged above, and repeat the command"
		}
		return &exit.Error{Err: err, Code: exit.Unknown, Data: "unpublished rows are still in the table", Do: do}
	}
	return nil
}

// logger writes to standard error, as JSON if that is the output format.
func (a *app) logger() *slog.Logger {
	if a.Format() == output.JSON {
		return slog.New(slog.NewJSONHandler(a.Streams.Err, nil))
	}
	return slog.New(slog.NewTextHandler(a.Streams.Err, nil))
}
