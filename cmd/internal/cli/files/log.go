// SPDX-License-Identifier: Apache-2.0

package files

import (
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"sync/atomic"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/storage"
	"margay.dev/storage/inspect"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
)

func (a *app) logCommand() *cobra.Command {
	return command.ParentOf(&cobra.Command{
		Use:   "log",
		Short: "Inspect and repair a node's data files",
		Long: `DIR is a node's data directory, or the directory of one log or shard inside it. Only fetch and repair
change files, and they need the node to be stopped. The other commands also work on a running node, whose
last batches may appear partly written. Replay publishes the records of such files to a running site.`,
		Example: `  margay log verify ~/.local/share/margay
  margay log dump DATA/shards/ID/0 --output json`,
	}, a.logInspectCommand(), a.logVerifyCommand(), a.logDumpCommand(), a.logFetchCommand(), a.logRepairCommand(), a.logReplayCommand())
}

func (a *app) logInspectCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "inspect DIR",
		Short: "List each shard's segments, without a full scan",
		Example: `  margay log inspect ~/.local/share/margay
  margay log inspect DATA/shards/ID/0 --output json`,
		Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			return a.eachShard(args[0], func(files vfs.FS, dir string) error {
				r, err := inspect.Read(files, dir, inspect.Options{Quick: true})
				if err != nil {
					return err
				}
				return a.printReport(r, true)
			})
		},
	}
}

func (a *app) logVerifyCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "verify DIR",
		Short: "Check every byte of each shard and report damage",
		Long: `Read every byte of each shard, and report any damage and what a repair would delete. Exit with code
4 if flushed data is damaged, and 0 otherwise. Problems that a node fixes at startup, such as a
partly written last batch or a missing index, are reported but are not errors.`,
		Example: `  margay log verify ~/.local/share/margay
  margay log verify DATA/shards/ID/0 --output json`,
		Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			damaged := 0
			err := a.eachShard(args[0], func(files vfs.FS, dir string) error {
				r, err := a.readWhole(files, dir, nil)
				if err != nil {
					return err
				}
				if !r.Sound {
					damaged++
				}
				return a.printReport(r, false)
			})
			if err != nil || damaged == 0 {
				return err
			}
			return &exit.Error{
				Err:  fmt.Errorf("%s damaged or written by an incompatible release", human.Count(damaged, "shard")),
				Code: exit.Refused,
				Data: "nothing was changed; the other shards are not affected",
				Do:   "restore them from a backup, or preview what a repair would delete: `margay log repair " + command.QuoteForShell(args[0]) + "`",
			}
		},
	}
}

// eachShard calls do for the shards at or below a directory. Reading from files shows them as they
// would be after a replay of the journal.
func (a *app) eachShard(dir string, do func(files vfs.FS, dir string) error) error {
	abs, err := filepath.Abs(dir)
	if err != nil {
		return exit.Misuse("%w", err)
	}
	// A symlink would hide the data directory above the shard, and with it a running node's lock.
	if target, err := filepath.EvalSymlinks(abs); err == nil {
		abs = target
	}
	dirs, err := inspect.Find(vfs.OS(), abs)
	if errors.Is(err, storage.ErrNotExist) {
		return &exit.Error{Err: err, Code: exit.NotThere, Do: "give a node's data directory, or a shard directory inside it"}
	}
	if err != nil {
		return err
	}
	files := vfs.OS()
	for _, one := range dirs {
		if files, err = storage.ReplayedView(files, one); err != nil {
			return err
		}
		if err := do(files, one); err != nil {
			return err
		}
	}
	return nil
}

// readWhole reads a shard with progress on a terminal.
func (a *app) readWhole(files vfs.FS, dir string, o *inspect.Options) (*inspect.Report, error) {
	var done, total atomic.Int64
	if o == nil {
		o = &inspect.Options{}
	}
	o.Progress = func(d, t int64) { done.Store(d); total.Store(t) }
	stop := a.Progress(func() string {
		return fmt.Sprintf("%s: %d of %d MiB", dir, done.Load()>>20, total.Load()>>20)
	})
	defer stop()
	return inspect.Read(files, dir, *o)
}

// shardView is a shard's directory in JSON.
type shardView struct {
	Dir      string        `json:"dir"`
	Log      string        `json:"log"`
	Shard    uint32        `json:"shard"`
	Sound    bool          `json:"sound"`
	Segments []segmentView `json:"segments"`
	Gaps     []storage.Gap `json:"gaps"`
	Problems []problemView `json:"problems"`
}

type segmentView struct {
	File       string `json:"file"`
	Sequence   uint64 `json:"sequence"`
	NextSeq    uint64 `json:"next_sequence"`
	Offset     uint64 `json:"offset"`
	NextOffset uint64 `json:"next_offset"`
	Generation uint64 `json:"generation"`
	FirstTime  string `json:"first_time,omitempty"`
	LastTime   string `json:"last_time,omitempty"`
	Bytes      int64  `json:"bytes"`
	Valid      int64  `json:"valid_bytes"`
	Index      string `json:"index"`
	// Set only for a segment that was read in full.
	Records *uint64 `json:"records,omitempty"`
	Expired *uint64 `json:"expired,omitempty"`
	Carried *uint64 `json:"carried,omitempty"`
}

type problemView struct {
	Severity string `json:"severity"`
	File     string `json:"file"`
	Position int64  `json:"position"`
	Sequence uint64 `json:"sequence"`
	Offset   uint64 `json:"offset"`
	Reason   string `json:"reason"`
	Remedy   string `json:"remedy"`
}

func viewReport(r *inspect.Report) shardView {
	v := shardView{
		Dir: r.Dir, Log: r.ID.String(), Shard: r.Shard, Sound: r.Sound,
		Segments: []segmentView{}, Gaps: append([]storage.Gap{}, r.Gaps...), Problems: []problemView{},
	}
	for _, s := range r.Segments {
		view := segmentView{
			File: s.File, Sequence: s.Summary.Base, NextSeq: s.Summary.Next,
			Offset: s.Summary.BaseOffset, NextOffset: s.Summary.NextOffset, Generation: s.Summary.Generation,
			FirstTime: stamp(s.Summary.FirstTime), LastTime: stamp(s.Summary.LastTime),
			Bytes: s.Bytes, Valid: s.Summary.Size, Index: s.Index,
		}
		if s.Read {
			view.Records, view.Expired, view.Carried = &s.Records, &s.Expired, &s.Carried
		}
		v.Segments = append(v.Segments, view)
	}
	for _, p := range r.Problems {
		v.Problems = append(v.Problems, problemView{
			Severity: p.Severity.String(), File: p.File, Position: p.Pos, Sequence: p.Sequence, Offset: p.Offset,
			Reason: p.Reason, Remedy: p.Remedy,
		})
	}
	return v
}

func (a *app) printReport(r *inspect.Report, segments bool) error {
	if a.Format() != output.Text {
		return a.PrintOutcome(viewReport(r), r.Dir, "")
	}
	state := a.Good("sound")
	if !r.Sound {
		state = a.Bad("damaged")
	}
	err := a.Line("%s: %s\n  log %s, shard %d: %s", r.Dir, state, r.ID, r.Shard, extent(r))
	if err != nil {
		return err
	}
	if segments {
		if err := a.printSegments(r.Segments); err != nil {
			return err
		}
	}
	for _, g := range r.Gaps {
		what := fmt.Sprintf("offsets %d to %d were deleted by a repair", g.FromOffset, g.ToOffset-1)
		if g.FromOffset == g.ToOffset {
			what = fmt.Sprintf("before offset %d, without offsets of its own", g.ToOffset)
		}
		if err := a.Line("  gap: %s (%s)", what, g.Reason); err != nil {
			return err
		}
	}
	for _, p := range r.Problems {
		if err := a.Line("  %s", p); err != nil {
			return err
		}
	}
	return nil
}

// extent summarizes a shard's contents in one line.
func extent(r *inspect.Report) string {
	if len(r.Segments) == 0 {
		return "no segments"
	}
	var (
		bytes              int64
		expired, relocated uint64
	)
	for _, s := range r.Segments {
		bytes += s.Bytes
		expired += s.Expired
		relocated += s.Carried
	}
	cache := ""
	if expired > 0 || relocated > 0 { // a quick read does not count them
		cache = fmt.Sprintf("; %d expired and %d relocated records", expired, relocated)
	}
	first, last := r.Segments[0].Summary, r.Segments[len(r.Segments)-1].Summary
	return fmt.Sprintf("offsets %d to %d, sequences %d to %d, ends exclusive; %s, %s%s",
		first.BaseOffset, last.NextOffset, first.Base, last.Next, human.Count(len(r.Segments), "segment"), roughly(bytes), cache)
}

// roughly formats a size for display.
func roughly(n int64) string {
	if n < 1<<20 {
		return control.FormatBytes(n) + " B"
	}
	return strconv.FormatFloat(float64(n)/(1<<20), 'f', 1, 64) + " MiB"
}

func (a *app) printSegments(segments []inspect.Segment) error {
	rows := make([][]string, 0, len(segments))
	for _, s := range segments {
		rows = append(rows, []string{
			"  " + s.File,
			fmt.Sprintf("%d-%d", s.Summary.Base, s.Summary.Next),
			fmt.Sprintf("%d-%d", s.Summary.BaseOffset, s.Summary.NextOffset),
			strconv.FormatUint(s.Summary.Generation, 10),
			roughly(s.Bytes), s.Index, stamp(s.Summary.LastTime),
		})
	}
	return a.Table([]string{"  SEGMENT", "SEQUENCES", "OFFSETS", "GENERATION", "SIZE", "INDEX", "LAST APPEND"}, rows)
}
