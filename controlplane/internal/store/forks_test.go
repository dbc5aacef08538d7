// SPDX-License-Identifier: Apache-2.0

package store

import (
	"testing"

	"margay.dev/controlplane/catalog"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

func TestNewLogsSkipOnceLogsMayBeLost(t *testing.T) {
	commits := make(scriptedBackend)
	close(commits)
	s, _ := Open(t.Context(), commits, Options{})
	commit := func(change func(*Tx)) {
		t.Helper()
		err := s.Transact(t.Context(), func(tx *Tx) error {
			change(tx)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	create := func(l control.Log) control.Log {
		t.Helper()
		l.ID = batch.NewLogID()
		l.SetDefaults()
		stored, err := s.Create(t.Context(), l, "n1")
		if err != nil {
			t.Fatal(err)
		}
		return stored
	}
	commit(func(tx *Tx) { tx.RaiseFormat(control.FormatMinimum-1, 0) })
	if l := create(control.Log{Name: "before"}); l.SkipTo != 0 {
		t.Errorf("without a loss, a log skips to %d", l.SkipTo)
	}

	commit((*Tx).NoteLostLogs)
	if s.state.Format != control.FormatMinimum-1 {
		t.Errorf("the note has changed the format version to %d", s.state.Format)
	}
	commit(func(tx *Tx) { tx.RaiseFormat(control.FormatMinimum, 0) }) // it shares its row with the note
	if l := create(control.Log{Name: "after"}); l.SkipTo == 0 {
		t.Error("after a loss, a log does not skip")
	}
	importing := create(control.Log{Name: "import", ImportSource: "cluster/topic"})
	finished, err := s.Update(t.Context(), catalog.NameOf(&importing), 0, func(l *control.Log) error {
		l.ImportSource = ""
		return nil
	})
	if err != nil || importing.SkipTo != 0 || finished.SkipTo == 0 {
		t.Errorf("an import skips to %d at its start, and to %d at its end: %v", importing.SkipTo, finished.SkipTo, err)
	}
}
