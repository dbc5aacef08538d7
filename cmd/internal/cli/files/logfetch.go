// SPDX-License-Identifier: Apache-2.0

package files

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/exit"
	"margay.dev/node"
	"margay.dev/storage"
	"margay.dev/storage/inspect"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
)

func (a *app) logFetchCommand() *cobra.Command {
	var configFile string
	cmd := &cobra.Command{
		Use:   "fetch DIR",
		Short: "Copy from the store the segments that a tiered stream's repair needs",
		Long: `Run this before "margay log repair" on a shard of a tiered stream. The node must be stopped.

Copy back the uploaded segments that are damaged or missing, and those that the shard needs to find its
other objects. A repair then loses only what was never uploaded. Damaged files are saved under DIR/lost,
and the store is not changed. If a shard has no files left, DIR must be its own directory.

The store is that of tier.url, in --config or the environment. Without it, it is tier/ in the data directory.`,
		Example: `  margay log fetch DATA/shards/ID/0
  margay log fetch DATA/shards/ID/0 --config margay.yaml`,
		Args:        cobra.ExactArgs(1),
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, args []string) error {
			store, err := a.openStore(cmd, configFile)
			if err != nil {
				return err
			}
			if closer, ok := store.(io.Closer); ok {
				defer closer.Close() //nolint:errcheck // only idle connections
			}
			if dir, ok := asShardDir(args[0]); ok {
				return a.fetchShard(cmd.Context(), dir, store)
			}
			return a.eachShard(args[0], func(_ vfs.FS, dir string) error { return a.fetchShard(cmd.Context(), dir, store) })
		},
	}
	cmd.Flags().StringVar(&configFile, "config", "", "the node's configuration file (YAML), for tier.url and its credentials")
	return cmd
}

// asShardDir recognizes a shard's directory by its marker, because it may be empty or gone.
func asShardDir(name string) (dir string, ok bool) {
	dir, err := filepath.Abs(name)
	if err == nil {
		_, err = os.Stat(storage.MarkerOf(dir))
	}
	return dir, err == nil && filepath.Base(filepath.Join(dir, "../..")) == "shards"
}

// ownStoreOf returns the directory that is a single node's default store, given that of one of its shards.
func ownStoreOf(shardDir string) string {
	return node.DefaultTierDir(filepath.Join(shardDir, "../../.."))
}

// fetchView is a fetch in JSON.
type fetchView struct {
	Dir        string   `json:"dir"`
	Files      []string `json:"files"`
	Incomplete bool     `json:"incomplete"`
}

// fetchShard uses a single node's own store if store is nil.
func (a *app) fetchShard(ctx context.Context, dir string, store tier.Store) error {
	if store == nil {
		store = tier.NewDir(vfs.OS(), filepath.ToSlash(ownStoreOf(dir)))
	}
	fetched, err := inspect.Fetch(ctx, vfs.OS(), dir, store, time.Now())
	if err != nil {
		return fetchFailure(err)
	}
	text := dir + ": nothing to fetch"
	if len(fetched.Files) > 0 {
		text = dir + ": fetched " + human.Count(len(fetched.Files), "segment")
	}
	if fetched.Incomplete {
		a.Warn("%s lacks an earlier segment of %s. It was never uploaded, or retention or a trim has deleted it. Repair the shard with --skip-remote.", store, dir)
	}
	return a.PrintOutcome(fetchView{dir, append([]string{}, fetched.Files...), fetched.Incomplete}, dir, text)
}

func fetchFailure(err error) error {
	f := &exit.Error{Err: err, Code: exit.Refused, Data: "nothing was deleted; the command can be repeated"}
	switch {
	case errors.Is(err, vfs.ErrLocked):
		f.Do = "stop the node first"
	case errors.Is(err, tier.ErrUnclaimed):
		f.Do = "give the node's configuration with --config"
	}
	return f
}
