// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/storage"
	"margay.dev/wire/control"
)

// wantFormat checks the format version that keeps earlier releases out of a single node's directory.
func (a *archive) wantFormat(want control.Format) {
	a.t.Helper()
	if got := must(storage.ReadFormat(a.node.Disk(), a.node.Dir()))(a.t); got != int(want) {
		a.t.Errorf("the data directory has format version %d, want %d", got, want)
	}
}

func (a *archive) createGroup(cfg client.GroupConfig) {
	must(0, a.client.Queue("s").Group("g").Ensure(a.t.Context(), cfg))(a.t)
}

// recoverOnNewNode uploads what the stream has, and recovers it on a node that has just been created.
func (a *archive) recoverOnNewNode() {
	a.write(0, 30)
	a.startNode()
	a.claim()
	a.wantState(control.RecoveryReady, control.RecoverRequest{DryRun: true})
	a.wantFormat(control.FormatAutomatic)
	a.wantState(control.RecoveryDone, control.RecoverRequest{})
}

func TestRecoveryRaisesTheFormatOnlyAsFarAsItsGroupsNeed(t *testing.T) {
	for name, c := range map[string]struct {
		group client.GroupConfig
		want  control.Format
	}{
		"plain":     {client.GroupConfig{}, control.FormatAutomatic},
		"filter":    {client.GroupConfig{Filter: client.MatchKeys("a")}, control.FormatGroupFilters},
		"temporary": {client.GroupConfig{DeleteAfter: time.Hour}, control.FormatTemporaryGroups},
		"throttle":  {client.GroupConfig{Throttle: &client.Throttle{MaxRunning: 8}}, control.FormatThrottles},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				a := newArchive(t, b)
				a.startNode()
				a.claim()
				must(a.api.RaiseFormat(t.Context(), control.NewestFormat()))(t)
				a.create(control.LogSpec{})
				a.createGroup(c.group)
				a.recoverOnNewNode()
				a.wantFormat(c.want)
			})
		})
	}
}

func TestClusterRaisesTheFormatToRecoverATemporaryGroup(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a := newArchive(t, b)
		a.startNode()
		a.claim()
		a.create(control.LogSpec{})
		a.createGroup(client.GroupConfig{DeleteAfter: time.Hour})
		a.write(0, 30)
		a.stopNode()
		a.startCluster()
		a.wantUploaded(a.wantState(control.RecoveryDone, control.RecoverRequest{}), 0, 30)
		if got := must(a.api.Status(t.Context()))(t).Format.Version; got != control.FormatTemporaryGroups {
			t.Errorf("the cluster has format version %d", got)
		}
	})
}
