// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/standby"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

const (
	// A standby or shard is shown as behind from standbyLate on.
	standbyLate = 5 * time.Second
	// maxStandbyRows bounds the shards in the text of `standby status`.
	maxStandbyRows = 20
)

type standbyStatus struct {
	Cluster    string         `json:"cluster"`
	State      string         `json:"state"`
	Running    bool           `json:"running"`
	AsOf       time.Time      `json:"as_of,omitzero"`
	LagSeconds float64        `json:"lag_seconds"`
	Copying    int            `json:"copying"`
	Stopped    int            `json:"stopped"`
	Problem    string         `json:"problem,omitempty"`
	Shards     []standbyShard `json:"shards"`
	Deleted    []deletedLog   `json:"deleted_logs,omitempty"`
}

type standbyShard struct {
	Log        string    `json:"log"`
	Shard      uint32    `json:"shard"`
	State      string    `json:"state"`
	NextOffset uint64    `json:"next_offset"`
	AsOf       time.Time `json:"as_of,omitzero"`
	Problem    string    `json:"problem,omitempty"`
}

func standbyState(stopped bool, asOf time.Time) string {
	switch {
	case stopped:
		return control.StandbyStopped
	case asOf.IsZero():
		return control.StandbyCopying
	case time.Since(asOf) > standbyLate:
		return "behind"
	}
	return control.StandbyFollowing
}

func standbyStatusOf(s *standby.State) standbyStatus {
	r := s.Report(time.Now())
	status := standbyStatus{
		Cluster: s.Catalog.Cluster, State: standbyState(!s.Running || s.Full || s.CatalogDiverged || r.Stopped > 0, s.AsOf()),
		Running: s.Running, AsOf: s.AsOf(), LagSeconds: r.LagSeconds, Copying: r.Copying, Stopped: r.Stopped,
		Problem: s.Problem, Shards: []standbyShard{}, Deleted: deletedLogsOf(s),
	}
	for _, x := range s.Shards {
		status.Shards = append(status.Shards, standbyShard{
			Log: x.Log, Shard: x.Ref.Shard, State: standbyState(x.Diverged, x.AsOf), NextOffset: x.NextOffset, AsOf: x.AsOf, Problem: x.Problem,
		})
	}
	slices.SortStableFunc(status.Shards, func(a, b standbyShard) int { return cmp.Compare(a.Log, b.Log) })
	return status
}

// onStandbyDir completes a command that calls use with --data, and then prints the resulting state.
func onStandbyDir(cmd *cobra.Command, use func(vfs.FS, string) (standby.State, error), show func(*standby.State) error) *cobra.Command {
	dir := cmd.Flags().String("data", "", "the standby's directory")
	cmd.Args = cobra.NoArgs
	cmd.RunE = func(*cobra.Command, []string) error {
		if *dir == "" {
			return exit.Misuse("--data is required")
		}
		s, err := use(disk.OS(), *dir)
		if errors.Is(err, standby.ErrNotStandby) {
			return &exit.Error{Err: err, Code: exit.NotThere, Do: "check --data"}
		}
		if err != nil {
			return standbyFailure(err)
		}
		return show(&s)
	}
	return cmd
}

func (a *app) standbyStatusCommand() *cobra.Command {
	return onStandbyDir(&cobra.Command{
		Use:   "status",
		Short: "Show how far a standby's copy is behind",
		Long: `Read a standby's directory, whether or not the standby runs. The copy has every write that the primary
committed before the time shown. The text lists the shards that need attention, and the JSON all.
The exit code is 4 if the standby is not running, lacks disk space, or has stopped following a shard or
the catalog.`,
		Example: "  margay standby status --data standby\n  margay standby status --data standby --output json",
	}, standby.Read, func(state *standby.State) error {
		if err := a.printStandbyStatus(state); err != nil {
			return err
		}
		return standbyVerdict(state)
	})
}

// standbyVerdict returns an error if a standby needs an operator.
func standbyVerdict(s *standby.State) error {
	e := &exit.Error{Code: exit.Refused, Data: "the copy lacks the primary's new writes"}
	switch {
	case s.CatalogDiverged, s.Report(time.Now()).Stopped > 0:
		e.Err = errors.New("the standby has stopped following")
		e.Do = "promote the standby to keep its history, or run `margay standby resync` to follow the primary's"
	case !s.Running:
		e.Err = errors.New("the standby is not running")
		e.Do = "start it with `margay standby`; if its process exists, that is frozen or its disk is stalled"
	case s.Full:
		e.Err = errors.New("the standby's disk is full")
		e.Do = "free disk space, or trim or delete logs on the primary; the standby then resumes"
	default:
		return nil
	}
	return e
}

func (a *app) printStandbyStatus(state *standby.State) error {
	s := standbyStatusOf(state)
	if a.Format() != output.Text {
		return a.PrintOutcome(s, s.State, "")
	}
	if !s.Running {
		s.State = "not running"
	}
	age := fmt.Sprintf("%.1f s behind, complete as of %s", s.LagSeconds, s.AsOf.Format(time.RFC3339))
	if s.AsOf.IsZero() {
		age = fmt.Sprintf("%d without a complete copy", s.Copying+s.Stopped)
	}
	err := a.Line("%s: %s of cluster %s, %s", s.State, human.Count(len(s.Shards), "shard"), s.Cluster, age)
	if s.Problem != "" {
		err = errors.Join(err, a.Line("%s", s.Problem))
	}
	err = errors.Join(err, a.printLateShards(s.Shards))
	return errors.Join(err, a.printDeletedLogs(s.Deleted))
}

func (a *app) printLateShards(shards []standbyShard) error {
	shards = slices.DeleteFunc(shards, func(s standbyShard) bool { return s.State == control.StandbyFollowing && s.Problem == "" })
	if len(shards) == 0 {
		return nil
	}
	slices.SortStableFunc(shards, func(a, b standbyShard) int { return a.AsOf.Compare(b.AsOf) })
	var rows [][]string
	for _, s := range shards[:min(len(shards), maxStandbyRows)] {
		behind := "-"
		if !s.AsOf.IsZero() {
			behind = time.Since(s.AsOf).Round(time.Second).String()
		}
		rows = append(rows, []string{s.Log, fmt.Sprint(s.Shard), s.State, fmt.Sprint(s.NextOffset), behind, s.Problem})
	}
	err := a.Table([]string{"LOG", "SHARD", "STATE", "NEXT OFFSET", "BEHIND", "PROBLEM"}, rows)
	if more := len(shards) - len(rows); more > 0 {
		err = errors.Join(err, a.Line("and %d more", more))
	}
	return err
}

func (a *app) standbyResyncCommand() *cobra.Command {
	return onStandbyDir(&cobra.Command{
		Use:   "resync",
		Short: "Follow the primary again where a standby's copy has diverged",
		Long: `After a restore, a repair or a forced promotion, the primary may lack records or logs that its standby
has. The standby then stops following those shards, or the catalog. This command decides for the
primary: the standby moves what "margay standby status" shows as stopped to lost/, and copies it again.
A standby that is not running does so at its next start.`,
		Example: "  margay standby resync --data standby\n  margay standby resync --data standby --output json",
	}, standby.Resync, func(s *standby.State) error {
		shards := s.Report(time.Now()).Stopped
		text := fmt.Sprintf("move %s to lost/ and copy the primary's", human.Count(shards, "shard"))
		switch {
		case s.CatalogDiverged:
			text = "the standby will accept the primary's catalog, and move the shards that differ to lost/"
		case shards > 0:
			text = "the standby will " + text
		default:
			text = "nothing has diverged"
		}
		return a.PrintOutcome(map[string]any{"catalog": s.CatalogDiverged, "shards": shards}, fmt.Sprint(shards), text)
	})
}

// deletedLog is a log that a standby still keeps, in `standby status`.
type deletedLog struct {
	ID        batch.LogID `json:"id"`
	Name      string      `json:"name"`
	At        time.Time   `json:"at"`
	KeptUntil time.Time   `json:"kept_until,omitzero"` // at least; zero if the directory does not record it
	// These two are unknown if the directory lacks the log's settings.
	Preset string `json:"preset,omitempty"`
	Shards int    `json:"shards,omitempty"`
}

func deletedLogsOf(s *standby.State) (all []deletedLog) {
	for _, d := range s.Deleted {
		view := deletedLog{ID: d.ID, Name: d.Name, At: d.At}
		if s.KeepDeleted > 0 {
			view.KeptUntil = d.At.Add(s.KeepDeleted)
		}
		if l, _ := d.Settings(); l != nil { // a damaged row must not hide the rest of the status
			view.Preset, view.Shards = l.Preset, l.Shards
		}
		all = append(all, view)
	}
	return all
}

// printDeletedLogs lists the latest deletions first.
func (a *app) printDeletedLogs(all []deletedLog) error {
	if len(all) == 0 {
		return nil
	}
	var rows [][]string
	for _, d := range slices.Backward(all[max(0, len(all)-maxStandbyRows):]) {
		kind, until := "unknown kind", "-"
		if d.Preset != "" {
			kind = d.Preset + " of " + human.Count(d.Shards, "shard")
		}
		if !d.KeptUntil.IsZero() {
			until = "kept until " + d.KeptUntil.Format(time.RFC3339)
		}
		rows = append(rows, []string{d.Name, d.ID.String(), kind, "deleted " + d.At.Format(time.RFC3339), until})
	}
	return errors.Join(a.Line("keeping the files of %s", human.Count(len(all), "deleted log")), a.Table(nil, rows))
}
