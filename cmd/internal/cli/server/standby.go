// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/exit"
	"margay.dev/node"
	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/copies"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/shardcopy"
	"margay.dev/transfer/standby"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

type standbyFlags struct {
	standby.Options
	dir, metrics  string
	level, format string

	certFile, keyFile string // for the port of the metrics
	plain             bool
}

// metricsTLS applies the gateway's rule to the port of the metrics. It returns nil for plain HTTP.
func (f *standbyFlags) metricsTLS() (*tls.Config, error) {
	if f.metrics == "" {
		return nil, nil
	}
	host, _, err := net.SplitHostPort(f.metrics)
	if err != nil {
		return nil, errors.New("--metrics: want HOST:PORT")
	}
	if err := checkTLSFlags(host, f.certFile, f.keyFile, f.plain); err != nil {
		return nil, fmt.Errorf("--metrics: %w", err)
	}
	if f.certFile == "" {
		return nil, nil
	}
	// Scrapers connect rarely, so each handshake reads the files. A renewal then needs no signal.
	load := func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return readCertificate(f.certFile, f.keyFile) }
	_, err = load(nil)
	return &tls.Config{MinVersion: tls.VersionTLS13, GetCertificate: load}, err
}

func (a *app) standbyCommand() *cobra.Command {
	f := standbyFlags{KeepDeleted: standby.DefaultKeepDeleted}
	cmd := &cobra.Command{
		Use:   "standby",
		Short: "Keep a copy of a node or cluster current at a second site",
		Long: `Copy the catalog and all logs of the context's node or cluster to --data, and keep them current until
stopped. The copy has the acks, dead letters, cursors and schedules, and the objects of tiered streams.
Of a memory log it has only the settings. After a stop or a crash, the standby resumes.

The key needs the grant backup. Keep the directory as secret as a backup.`,
		Example: "  margay standby --context primary.yaml --data standby\n  margay standby --context primary.yaml --data standby --name site-b --metrics 127.0.0.1:7425",
		Args:    cobra.NoArgs,
		// It acts by itself, although it has subcommands.
		Annotations: command.Writes(),
		RunE:        func(cmd *cobra.Command, _ []string) error { return a.runStandby(cmd.Context(), &f) },
	}
	flags := cmd.Flags()
	flags.StringVar(&f.dir, "data", "", "the standby's directory; new or empty at the first start")
	flags.StringVar(&f.Name, "name", "", "name in the primary's status (default: this host's)")
	flags.Var((*command.Duration)(&f.KeepDeleted), "keep-deleted", "time for which the files of a deleted log are kept")
	flags.StringVar(&f.metrics, "metrics", "", "HOST:PORT on which to serve /metrics to the primary's metrics keys")
	flags.StringVar(&f.certFile, "tls-cert", "", "PEM file with the certificate chain of --metrics")
	flags.StringVar(&f.keyFile, "tls-key", "", "PEM file with the private key of --tls-cert")
	flags.BoolVar(&f.plain, "plain-http", false, "serve --metrics without TLS on any address")
	flags.StringVar(&f.level, "log-level", "info", "debug, info, warn or error")
	flags.StringVar(&f.format, "log-format", "text", "text or json")
	command.FromEnvironment(flags, "log-level", "log-format")
	cmd.AddCommand(
		a.standbyStatusCommand(),
		a.standbyResyncCommand(),
		a.promoteCommand(),
	)
	return cmd
}

func defaultStandbyName() string {
	host, _ := os.Hostname() // an empty name is invalid too
	host, _, _ = strings.Cut(strings.ToLower(host), ".")
	if !control.ValidName(host) {
		return "standby"
	}
	return host
}

func (a *app) runStandby(ctx context.Context, f *standbyFlags) (err error) {
	f.Name = cmp.Or(f.Name, defaultStandbyName())
	switch {
	case f.dir == "":
		return exit.Misuse("--data is required")
	case !control.ValidName(f.Name):
		return exit.Misuse("--name: want %s", control.NameRule)
	case f.KeepDeleted < time.Second:
		return exit.Misuse("--keep-deleted: want at least 1s")
	}
	if f.Logger, err = a.serverLogger(new(slog.LevelVar), f.level, f.format); err != nil {
		return exit.Misuse("%w", err)
	}
	secure, err := f.metricsTLS()
	if err != nil {
		return exit.Misuse("%w", err)
	}
	t, err := a.primaryOf(f.dir)
	if err != nil {
		return err
	}
	f.Trust = &standby.Trust{Given: t.CA}
	t.OnCA = f.Trust.Learn
	return a.Conn.WithCopiesOf(t, time.Minute, func(c *copies.Client) error {
		if f.metrics != "" {
			stop, err := standby.ServeMetrics(ctx, f.metrics, secure, disk.OS(), f.dir, node.NewRegistry(a.Process.Build().Version), f.Logger)
			if err != nil {
				return &exit.Error{Err: err, Code: exit.Refused, Do: "choose another address with --metrics"}
			}
			defer stop()
		}
		f.Source = c
		f.Started = func() error {
			started := map[string]any{"name": f.Name, "data": f.dir, "pid": os.Getpid()}
			return errors.Join(a.PrintOutcome(started, f.dir, fmt.Sprintf("the standby %s has started in %s", f.Name, f.dir)), a.Flush())
		}
		err := standby.Run(ctx, disk.OS(), f.dir, f.Options)
		if errors.Is(err, code.Unavailable) {
			return connect.Reached(err, t.HTTP)
		}
		return standbyFailure(err)
	})
}

// primaryOf resolves the target, with the CAs that the standby in dir has learned in rotations.
func (a *app) primaryOf(dir string) (*connect.Target, error) {
	t, err := a.Conn.Target()
	if err != nil {
		return nil, err
	}
	t.LearnedCA = standby.LearnedCA(disk.OS(), dir, t.CA)
	return t, nil
}

const oldPrimaryRemedy = "upgrade the primary first"

func standbyFailure(err error) error {
	if err == nil {
		return nil
	}
	f := &exit.Error{Err: err, Code: exit.Refused, Data: "nothing that was copied is lost", Do: "correct the cause and try again"}
	switch _, coded := errors.AsType[*code.Error](err); {
	case errors.Is(err, vfs.ErrLocked):
		f.Err, f.Do = fmt.Errorf("the directory is in use: %w", err), "stop that process, or choose another --data"
	case disk.IsFull(err):
		f.Do = "free disk space or enlarge the volume, and start the standby again"
	case errors.Is(err, standby.ErrNotStandby):
		f.Data, f.Do = "nothing was changed", "check --data; a new standby needs a new or empty directory"
	case errors.Is(err, standby.ErrOtherCluster):
		f.Do = "check --context; another primary needs a directory of its own"
	case errors.Is(err, standby.ErrOldPrimary):
		f.Do = oldPrimaryRemedy
	case errors.Is(err, storage.ErrNewerFormat):
		f.Do = "upgrade the standby to the primary's release"
	case errors.Is(err, shardcopy.ErrDamaged):
		f.Data, f.Do = "nothing was changed", "start a standby in a new directory"
	case errors.As(err, new(x509.UnknownAuthorityError)):
		f.Do = "check --context; after a rotation, replace its ca by the output of `margay ca status --output raw`"
	case errors.Is(err, code.Unauthenticated), errors.Is(err, code.PermissionDenied):
		f.Do = "on the primary, run `margay key create standby --grant backup --expires-in 0 --context-out primary.yaml`"
	case coded:
		f.Code, f.Do = 0, ""
	}
	return f
}
