// SPDX-License-Identifier: Apache-2.0

package rig

import (
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cluster/load/disk"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/control"
)

func (a *app) benchStorageCommand() *cobra.Command {
	var spec disk.Spec
	var batch command.ByteSize = 64 << 10
	var dir, fsync string
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "storage",
		Short: "Compare the storage engine with plain file writes",
		Long: `Append batches to the storage engine, with one log per writer. In alternating rounds, write the same
bytes with the same flushes to plain files. The difference is the engine's overhead. No node is
needed, and all files are removed afterwards.`,
		Example: `  margay bench storage --writers 8 --batch 64KiB
  margay bench storage --fsync never --dir /var/tmp`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			a.useJSON(asJSON)
			spec.Batch, spec.Fsync = int(batch), disk.Fsync(fsync)
			if err := spec.Validate(); err != nil {
				return exit.Misuse("%w", err)
			}
			if dir == "" {
				dir = os.TempDir()
			}
			if info, err := os.Stat(dir); err != nil || !info.IsDir() {
				return exit.Misuse("--dir %s: want an existing directory", dir)
			}
			a.warnVolatile(dir)
			var phase atomic.Pointer[string]
			phase.Store(new(string))
			stop := a.Progress(func() string { return *phase.Load() })
			res, err := disk.Run(cmd.Context(), dir, spec, func(s string) { phase.Store(&s) })
			stop()
			if err != nil {
				return err
			}
			res.System = "margay " + a.Process.Build().Version + ", storage alone"
			return a.printBench(res, fmt.Sprintf("%.3f", res.Ratio), func(b *strings.Builder) error { return disk.Print(b, res) })
		},
	}
	flags := cmd.Flags()
	flags.IntVar(&spec.Writers, "writers", 8, "number of concurrent writers, each with its own log")
	flags.Var(&batch, "batch", "batch size in bytes")
	flags.StringVar(&fsync, "fsync", string(disk.Always), "when to flush: always (after each batch), interval (every 100ms) or never")
	flags.IntVar(&spec.Rounds, "rounds", 5, "number of rounds for the engine, and as many for plain files")
	flags.DurationVar(&spec.Duration, "duration", 2*time.Second, "length of a round; it ends early after 1 GiB")
	flags.StringVar(&dir, "dir", "", "where to write (default: the system's temporary directory)")
	flags.BoolVar(&asJSON, "json", false, "the same as --output json")
	command.Complete(cmd, "fsync", control.FsyncAlways, control.FsyncInterval, control.FsyncNever)
	return cmd
}
