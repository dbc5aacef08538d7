// SPDX-License-Identifier: Apache-2.0

package files

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/broker/shard"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/storage"
	"margay.dev/storage/inspect"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
)

type repairFlags struct{ accept, skipRemote bool }

func (a *app) logRepairCommand() *cobra.Command {
	var f repairFlags
	cmd := &cobra.Command{
		Use:   "repair DIR",
		Short: "Remove damaged data from a shard so that the rest can be served",
		Long: `Repair a shard that has no other replica. The node must be stopped.

Without --accept-loss, print the offsets that would be lost and change nothing. With it, save the
original files under DIR/lost, remove only the damaged batches and record a gap. Readers are notified
of the gap, and its offsets are never reused. A shard of a tiered stream may need "margay log fetch" first.`,
		Example: `  margay log repair DATA/shards/ID/0
  margay log repair DATA/shards/ID/0 --accept-loss`,
		Args:        cobra.ExactArgs(1),
		Annotations: command.Writes(),
		RunE: func(_ *cobra.Command, args []string) error {
			return a.repairShards(args[0], f)
		},
	}
	cmd.Flags().BoolVar(&f.accept, "accept-loss", false, "perform the repair, deleting the records that the preview lists")
	cmd.Flags().BoolVar(&f.skipRemote, "skip-remote", false, "also accept the loss of a tiered stream's segments that were not fetched")
	return cmd
}

func (a *app) repairShards(root string, f repairFlags) error {
	lossy, unfetched := 0, 0
	err := a.eachShard(root, func(files vfs.FS, dir string) error {
		repaired, err := a.repairShard(files, dir, f)
		switch {
		case errors.Is(err, inspect.ErrFetchFirst):
			unfetched++
			return nil
		case err == nil && !repaired:
			lossy++
		}
		return err
	})
	quoted := command.QuoteForShell(root)
	switch {
	case err != nil:
		return err
	case unfetched > 0:
		return &exit.Error{
			Err:  fmt.Errorf("%s would lose records that the store of tiered streams may have", human.Count(unfetched, "shard")),
			Code: exit.Refused,
			Data: "those shards were not changed",
			Do:   "run `margay log fetch " + quoted + "` first; if the stream is not tiered or the store lacks them, add --skip-remote",
		}
	case lossy > 0:
		if f.skipRemote {
			quoted += " --skip-remote"
		}
		return &exit.Error{
			Err:  fmt.Errorf("%s cannot be repaired without losing data", human.Count(lossy, "shard")),
			Code: exit.Refused,
			Data: "nothing was changed",
			Do:   "restore them from a backup, or accept the loss: `margay log repair " + quoted + " --accept-loss`",
		}
	}
	return nil
}

// newSalvage returns the salvage for the shard in DATA/shards/ID/NUMBER.
func newSalvage(dir string) *shard.Salvage {
	s := shard.NewSalvage(control.MaxDedupWindow)
	// A shard can be repaired outside its data directory. Only its batches can show the version then.
	format, err := storage.ReadFormat(vfs.OS(), filepath.Join(dir, "..", "..", ".."))
	if err == nil && control.Format(format) >= control.FormatSharedIDs {
		s.CompareKeys()
	}
	return s
}

// repairShard reports false if the repair would lose data and that was not accepted.
func (a *app) repairShard(files vfs.FS, dir string, f repairFlags) (bool, error) {
	if !f.accept {
		return a.previewRepair(files, dir, f)
	}
	repair := inspect.Repair
	if f.skipRemote {
		repair = inspect.RepairWithoutStore
	}
	done, err := repair(vfs.OS(), dir, time.Now(), newSalvage(dir))
	if errors.Is(err, inspect.ErrFetchFirst) {
		return false, err
	}
	if err != nil {
		return false, repairFailure(err)
	}
	return true, a.printRepair(dir, done, true)
}

func (a *app) previewRepair(files vfs.FS, dir string, f repairFlags) (lossless bool, _ error) {
	plan, err := inspect.Plan(files, dir)
	if err != nil {
		return false, repairFailure(err)
	}
	if plan.FetchFirst && !f.skipRemote { // a fetch changes the losses
		return false, inspect.ErrFetchFirst
	}
	if err := a.printRepair(dir, plan, false); err != nil {
		return false, err
	}
	return len(plan.Losses) == 0, nil
}

func repairFailure(err error) error {
	f := &exit.Error{Err: err, Code: exit.Refused, Data: "the repair is incomplete, so run it again; the saved originals are in the directory named lost"}
	if errors.Is(err, vfs.ErrFull) {
		f.Do = "free twice the size of the damaged segment files, and run the command again"
	}
	if errors.Is(err, vfs.ErrLocked) {
		f.Data, f.Do = "nothing was changed", "stop the node first"
	}
	return f
}

// repairView is a repair in JSON.
type repairView struct {
	Dir    string     `json:"dir"`
	Done   bool       `json:"done"`
	Losses []lossView `json:"losses"`
	Aside  string     `json:"aside,omitempty"`
	Files  []string   `json:"files"`
	Saved  []string   `json:"saved"`
	Kept   []string   `json:"kept,omitempty"`
}

type lossView struct {
	FromOffset   uint64 `json:"from_offset"`
	ToOffset     uint64 `json:"to_offset"`
	FromSequence uint64 `json:"from_sequence"`
	ToSequence   uint64 `json:"to_sequence"`
	AtMost       bool   `json:"at_most"`
	Reason       string `json:"reason"`
}

func (a *app) printRepair(dir string, r *inspect.Repaired, done bool) error {
	switch a.Format() {
	case output.JSON:
		v := repairView{
			Dir: dir, Done: done, Aside: r.Aside, Kept: r.Kept, Losses: []lossView{},
			Files: append([]string{}, r.Files...), Saved: append([]string{}, r.Saved...),
		}
		for _, l := range r.Losses {
			v.Losses = append(v.Losses, lossView{l.FromOffset, l.ToOffset, l.FromSequence, l.ToSequence, l.AtMost, l.Reason})
		}
		return a.JSON(v)
	case output.Raw:
		return a.Raw([]byte(dir))
	case output.Text: // handled below
	}
	if len(r.Losses) == 0 && len(r.Files) == 0 {
		return a.Line("%s: nothing to repair", dir)
	}
	verb := "would delete"
	if done {
		verb = "deleted"
	}
	for _, l := range r.Losses {
		if err := a.Line("%s: %s %s", dir, verb, l); err != nil {
			return err
		}
	}
	if !done {
		return nil
	}
	for _, kept := range r.Kept {
		if err := a.Line("%s: intact records from the journal are in %s; `margay log dump` prints them", dir, kept); err != nil {
			return err
		}
	}
	if len(r.Files) == 0 { // as after a lost journal
		return a.Line("%s: recorded the gap; no segment was changed", dir)
	}
	return a.Line("%s: changed %s; the originals are in %s", dir, strings.Join(r.Files, ", "), r.Aside)
}
