// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"slices"
	"testing"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

func uploadedLog(t *testing.T) *log {
	l := newLog(t, shard.Config{Tiered: true})
	l.seal(3)
	l.upload(2)
	return l
}

// wantRows checks the manifest, also after a replay from a new checkpoint.
func (l *log) wantRows(want ...batch.TierRow) {
	l.t.Helper()
	l.seal(1)
	replayed := *l
	replayed.reopen()
	for _, core := range []*shard.Core{l.core, replayed.core} {
		if got := core.View().Manifest.Rows; !slices.Equal(got, want) {
			l.t.Fatalf("the rows are %+v, want %+v", got, want)
		}
	}
}

func TestCheckPermitsTheDeletionOfOnlyItsFile(t *testing.T) {
	l := uploadedLog(t)
	otherObject := l.rowOf(0)
	otherObject.Hash++
	for _, checked := range []batch.TierRow{{}, l.rowOf(1), otherObject} {
		l.retain(shard.Tick{DiskFull: true, CheckObjects: true, Checked: checked})
		l.wantTiers(0, 0, 0, 4)
	}
	l.retain(shard.Tick{DiskFull: true, CheckObjects: true, Checked: l.rowOf(0)})
	l.wantTiers(0, 4, 0, 4)
}

func TestReplacedRowTakesEffectWithItsCheckpoint(t *testing.T) {
	l := uploadedLog(t)
	row, before := l.rowOf(1), l.core.View().Manifest
	row.Hash++
	l.step(&shard.ReplaceRows{Rows: []batch.TierRow{row}})
	l.step(shard.WriteFailed{Err: code.New(code.Unavailable, "injected")})
	l.eff.Reset()
	l.wantRows(l.rowOf(0), l.rowOf(1))

	l.step(&shard.ReplaceRows{Rows: []batch.TierRow{row}})
	if l.core.View().Manifest.Rows[1] == row {
		t.Error("the row was replaced before the commit")
	}
	l.confirm()
	l.wantRows(l.rowOf(0), row)
	if before.Rows[1] == row {
		t.Error("a published manifest has changed")
	}
}

func TestReplacementMustHoldTheSameBatches(t *testing.T) {
	l := uploadedLog(t)
	for name, edit := range map[string]func(*batch.TierRow){
		"shorter":          func(r *batch.TierRow) { r.ToSequence-- },
		"other offsets":    func(r *batch.TierRow) { r.FromOffset++ },
		"another leader's": func(r *batch.TierRow) { r.Generation++ },
		"invalid":          func(r *batch.TierRow) { r.IndexBytes = -1 },
		"not uploaded":     func(r *batch.TierRow) { *r = l.rowOf(2) },
	} {
		row := l.rowOf(1)
		edit(&row)
		l.step(&shard.ReplaceRows{Rows: []batch.TierRow{row}, To: name})
		l.confirm()
		if a := l.lastResponse(); a.To != name || a.Err == nil {
			t.Errorf("%s: got %+v", name, a)
		}
	}
	l.wantRows(l.rowOf(0), l.rowOf(1))
}
