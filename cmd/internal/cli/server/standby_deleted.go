// SPDX-License-Identifier: Apache-2.0

package server

import (
	"errors"
	"slices"
	"time"

	"margay.dev/cmd/internal/cli/human"
	"margay.dev/transfer/standby"
	"margay.dev/wire/batch"
)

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
