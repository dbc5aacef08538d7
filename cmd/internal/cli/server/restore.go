// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/exit"
	"margay.dev/controlplane/identity"
	"margay.dev/internal/brokerapi"
	"margay.dev/internal/userinput"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/backup"
	"margay.dev/transfer/disk"
)

type restoreFlags struct {
	to             backup.Target
	config         configFlags
	certs          string
	brokers        []string
	catalog, check bool
}

func (a *app) restoreCommand() *cobra.Command {
	var f restoreFlags
	cmd := &cobra.Command{
		Use:   "restore DIR",
		Short: "Create a node's or a cluster's data from a backup",
		Long: `Verify the backup in DIR, and then write it to an empty data directory. Nothing is overwritten, and
an incomplete or damaged backup is refused before anything is written. Stop the old servers first.
Clients may keep running: readers of records that the backup lacks get a gap.

Without --brokers, the result is for "margay serve". For a cluster, run the command once with
--catalog and once on each broker with --name, always with the same --brokers and --replicas.
Any backup can be restored either way, which is how a single node becomes a cluster.

A restore keeps the API keys, and a single node also gets the CA of the backup. After a theft, add
--new-trust, which keeps no CA, API key or single sign-on provider. A single node then creates its own CA
and key. For --brokers, first create new certificates with "margay cert" in an empty directory.

Every shard skips offsets, so that no offset, version or job id of a lost record is used again. New
offsets start at the time in microseconds, so this machine's clock must be correct.

The objects of tiered streams go to the store that tier.url names, with the single node or the catalog.
That store is changed only with --claim-store. A single node without tier.url gets them in its data
directory.`,
		Example: `  margay restore ./backup --check
  margay restore ./backup --data ./data
  margay restore ./backup --brokers b1,b2,b3 --catalog --postgres postgres://db.example.com/margay
  margay restore ./backup --brokers b1,b2,b3 --name b1 --data ./data`,
		Args:        cobra.ExactArgs(1),
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("replicas") && f.to.Replicas < 1 {
				return exit.Misuse("--replicas must be at least 1")
			}
			if err := f.resolve(a.Process.Getenv); err != nil {
				return exit.Misuse("%w", err)
			}
			if f.to.Dir == "" && !f.catalog && !f.check {
				r, err := a.loadOnce(cmd, &f.config)
				if err != nil {
					return err
				}
				f.to.Dir = r.Config.Data
			}
			return a.restore(cmd, args[0], &f)
		},
	}
	flags := cmd.Flags()
	flags.BoolVar(&f.check, "check", false, "only verify the backup")
	flags.StringVar(&f.to.Dir, "data", "", "data directory to create (default: that of serve and broker)")
	flags.StringSliceVar(&f.brokers, "brokers", nil, "all brokers of the cluster, each as NAME or NAME=RACK")
	flags.StringVar(&f.to.Broker, "name", "", "restore this broker's data directory")
	flags.BoolVar(&f.catalog, "catalog", false, "restore the control plane's catalog, to --data or --postgres")
	flags.StringVar(&f.to.Postgres, "postgres", "", "connection URL of an empty database (or MARGAY_POSTGRES)")
	flags.StringVar(&f.certs, "certs", "certs", "directory with the cluster's ca.crt")
	flags.BoolVar(&f.to.NewTrust, "new-trust", false, "keep no CA, API key or single sign-on provider of the backup")
	flags.StringVar(&f.config.file, "config", "", "configuration file (YAML) of the restored node or a broker, for tier.url and the data directory")
	flags.BoolVar(&f.to.ClaimStore, "claim-store", false, "write the objects to the store of tier.url, and take it from its owner")
	flags.BoolVar(&f.to.ForceClaim, "force-claim", false, "with --claim-store, do not check whether the owner still runs")
	flags.IntVar(&f.to.Replicas, "replicas", 0, "replicas of every shard (default: as in the backup)")
	addSkipOffsets(flags, &f.to.SkipOffsets)
	return cmd
}

// addSkipOffsets adds the flag that restore and promote share. The command must call checkSkipOffsets.
func addSkipOffsets(flags *pflag.FlagSet, n *uint64) {
	flags.Uint64Var(n, "skip-offsets", 0, "skip at least this many offsets in every shard, up to 10^15 (default: enough that no lost offset is used again)")
}

func checkSkipOffsets(n uint64) error {
	if n > backup.MaxSkipOffsets {
		return fmt.Errorf("--skip-offsets must be at most %d", uint64(backup.MaxSkipOffsets))
	}
	return nil
}

// resolve checks the combination of flags and completes the target.
func (f *restoreFlags) resolve(getenv func(string) string) (err error) {
	to := &f.to
	if err := checkSkipOffsets(to.SkipOffsets); err != nil {
		return err
	}
	if to.Dir = userinput.ExpandHome(to.Dir, getenv("HOME")); f.catalog && to.Dir == "" {
		to.Postgres = cmp.Or(to.Postgres, getenv(command.EnvName("postgres")))
	}
	for _, broker := range f.brokers {
		name, rack, _ := strings.Cut(strings.TrimSpace(broker), "=")
		to.Brokers = append(to.Brokers, brokerapi.Node{ID: name, Rack: rack})
	}
	listed := slices.ContainsFunc(to.Brokers, func(n brokerapi.Node) bool { return n.ID == to.Broker })
	switch {
	case to.Postgres != "" && !f.catalog:
		return errors.New("--postgres needs --catalog")
	case to.ForceClaim && !to.ClaimStore:
		return errors.New("--force-claim needs --claim-store")
	case to.ClaimStore && (f.check || to.Broker != ""):
		return errors.New("--claim-store applies only to a single node or --catalog")
	case to.SkipOffsets > 0 && (f.check || to.Broker != ""):
		return errors.New("--skip-offsets applies only to a single node or --catalog")
	case len(to.Brokers) == 0 && (f.catalog || to.Broker != "" || to.Replicas > 1):
		return errors.New("--catalog, --name and --replicas need --brokers")
	case len(to.Brokers) == 0:
		return nil
	case f.catalog == (to.Broker != ""):
		return errors.New("--brokers needs either --catalog or --name")
	case f.catalog && (to.Dir == "") == (to.Postgres == ""):
		return errors.New("--catalog needs either --data or --postgres")
	case !f.catalog && !listed:
		return fmt.Errorf("--name %s is not among --brokers", to.Broker)
	}
	to.Certs = userinput.ExpandHome(f.certs, getenv("HOME"))
	if to.Cluster, err = identity.ClusterName(to.Certs); err != nil {
		return fmt.Errorf("--certs: %w", err)
	}
	return nil
}

func (a *app) restore(cmd *cobra.Command, dir string, f *restoreFlags) error {
	b, err := backup.Open(disk.OS(), dir)
	if err != nil {
		return backupFailure(err, "no existing data was changed")
	}
	f.to.Warn = a.Warn
	if err := a.openRestoreStore(cmd, b, f); err != nil {
		return err
	}
	if closer, ok := f.to.Store.(io.Closer); ok {
		defer closer.Close() //nolint:errcheck // only idle connections
	}
	var checked, written backup.Progress
	stop := a.LongProgress(func() string {
		if written.TotalShards.Load()+written.TotalObjects.Load() > 0 {
			return backupProgress("restored", &written)
		}
		return backupProgress("checked", &checked)
	})
	outcome := "restored " + cmp.Or(f.to.Dir, "the catalog") + " from a backup of"
	if f.check {
		outcome, err = "the backup is intact:", b.Check(cmd.Context(), &checked)
	} else {
		err = b.Restore(cmd.Context(), f.to, &checked, &written)
	}
	stop()
	if err != nil {
		return backupFailure(err, "no existing data was changed")
	}
	if f.to.NewTrust && !f.check && f.to.Broker == "" {
		a.Warn("No credential of the old cluster is valid. Check the roles, create the API keys and providers again, and give every client the new CA.")
	}
	return a.printBackup(outcome, b, dir)
}

// openRestoreStore sets the target's store, if the restore needs one and the configuration names one.
func (a *app) openRestoreStore(cmd *cobra.Command, b *backup.Backup, f *restoreFlags) (err error) {
	if f.check || f.to.Broker != "" || (!b.Tiered() && !f.to.ClaimStore) {
		return nil
	}
	f.to.Store, err = a.openStore(cmd, f.config.file)
	return err
}

// openStore returns the store that tier.url names in a node's configuration file or the environment. If
// it is not set, openStore returns nil.
func (a *app) openStore(cmd *cobra.Command, configFile string) (tier.Store, error) {
	r, err := a.loadOnce(cmd, &configFlags{file: configFile})
	if err != nil || r.Config.Tier.URL == "" {
		return nil, err
	}
	settings := r.Config.Tier.Node()
	store, err := settings.Open(vfs.OS())
	if err != nil {
		return nil, configFailure(err)
	}
	return store, nil
}
