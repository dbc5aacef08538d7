// SPDX-License-Identifier: Apache-2.0

package server

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/exit"
	"margay.dev/transfer/backup"
	"margay.dev/transfer/copies"
	"margay.dev/transfer/disk"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func (a *app) backupCommand() *cobra.Command {
	var o backup.Options
	var base string
	wait := time.Minute
	cmd := &cobra.Command{
		Use:   "backup DIR",
		Short: "Copy the catalog and all logs of a running node or cluster",
		Long: `Write a backup to DIR on this machine, which must be new or empty. Clients keep working meanwhile.
The backup has every write that was committed before the command began, with cursors, groups,
settings and API keys. Of a memory log it has only the settings. Of a tiered stream it also has
the objects in the store, unless you add --skip-remote.

With --base, only what that earlier backup lacks is transferred. The new backup is still whole: it
shares the unchanged files through hard links, or copies them from another file system.

The command needs the grant backup or *. Keep the backup secret: it is not encrypted, and
that of a single node includes the CA's private key.`,
		Example: "  margay backup /backups/monday\n  margay backup /backups/tuesday --base /backups/monday\n  margay backup ./backup --exclude scratch",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if args[0] == "" {
				return exit.Misuse("DIR must not be empty")
			}
			if cmd.Flags().Changed("base") {
				if o.Base, err = backup.Open(disk.OS(), base); err != nil {
					return backupFailure(fmt.Errorf("--base: %w", err), "no backup was written")
				}
			}
			return a.Conn.WithCopies(wait, func(t *connect.Target, c *copies.Client) error {
				for i, log := range o.Exclude {
					tenant, namespace, name, err := t.FullName(strings.TrimSpace(log))
					if err != nil {
						return err
					}
					o.Exclude[i] = control.FullName(tenant, namespace, name)
				}
				var p backup.Progress
				stop := a.LongProgress(func() string { return backupProgress("copied", &p) })
				b, err := backup.Take(cmd.Context(), c, disk.OS(), args[0], o, &p)
				stop()
				switch {
				case err == nil:
					if o.Base != nil {
						a.Warn("transferred %.1f MB; the rest is from %s", float64(p.Bytes.Load())/1e6, base)
					}
					return a.printBackup("backed up", b, args[0])
				case p.TotalShards.Load() == 0 && errors.Is(err, code.Unavailable):
					return connect.Reached(err, t.HTTP)
				}
				return backupFailure(err, "no backup was written")
			})
		},
	}
	cmd.Flags().StringSliceVar(&o.Exclude, "exclude", nil, "logs to leave out")
	cmd.Flags().StringVar(&base, "base", "", "an earlier backup of the same cluster; only what is new is transferred")
	cmd.Flags().BoolVar(&o.SkipRemote, "skip-remote", false, "leave out the objects of tiered streams; a restore then needs their store")
	cmd.Flags().Var((*command.Duration)(&wait), "wait", "time allowed for an unavailable shard to return")
	return cmd
}

func backupProgress(verb string, p *backup.Progress) string {
	done := fmt.Sprintf("%d of %d shards", p.Shards.Load(), p.TotalShards.Load())
	if objects, total := p.Objects.Load(), p.TotalObjects.Load(); objects < total {
		done = fmt.Sprintf("%d of %d objects", objects, total)
	}
	return fmt.Sprintf("%s %s, %.1f MB", verb, done, float64(p.Bytes.Load())/1e6)
}

func (a *app) printBackup(outcome string, b *backup.Backup, dir string) error {
	s := b.Summary()
	if len(s.Memory) > 0 {
		a.Warn("the backup has no records of these memory logs: %s", strings.Join(s.Memory, ", "))
	}
	if len(s.InStore) > 0 {
		a.Warn("the backup depends on the store for the old records of these tiered streams: %s", strings.Join(s.InStore, ", "))
	}
	return a.PrintOutcome(s, dir, fmt.Sprintf("%s %s (%s, %.1f MB) as of %s", outcome,
		human.Count(s.Logs, "log"), human.Count(s.Shards, "shard"), float64(s.Bytes)/1e6, s.Time.Format(time.RFC3339)))
}

func backupFailure(err error, data string) error {
	f := &exit.Error{Err: err, Data: data, Code: exit.Refused, Do: "correct the cause and try again"}
	switch _, coded := errors.AsType[*code.Error](err); {
	case errors.Is(err, backup.ErrDamaged):
		f.Do = "use another backup, or copy this one again"
	case errors.Is(err, fs.ErrExist):
		f.Do = "choose an empty destination, or move the old data away"
	case errors.Is(err, fs.ErrNotExist):
		f.Code, f.Do = exit.NotThere, "check the path"
	case errors.Is(err, code.Quarantined), errors.Is(err, code.Unavailable):
		f.Do = "see `margay status`; --exclude leaves a log out of the backup"
	case coded:
		f.Code, f.Do = 0, ""
	}
	return f
}
