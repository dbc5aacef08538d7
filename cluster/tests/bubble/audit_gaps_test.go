// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/controlplane"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

func TestDrainForwardsCountedAuditEntries(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, ctx := startBrokers(t, b), t.Context()
		x.create(control.PresetStream, control.LogSpec{Replicas: new(1)})
		c, leader := x.Connect(), x.shard().Leader
		for range 12 {
			publishAndTrim(t, c)
		}
		time.Sleep(time.Second)
		must(x.api.DrainNode(ctx, leader))(t)
		waitUntil(t, "the drain is complete", func() bool { return must(x.api.DrainProgress(ctx, leader))(t).Remaining == 0 })
		must(0, x.api.RemoveNode(ctx, leader))(t)
		_ = x.nodes[leader].end() // it reports its removal
		trims := 0
		for _, e := range brokerEntries(t, x.Node) {
			trims += 1 + e.Repeats
		}
		if trims != 12 {
			t.Errorf("the audit log has %d of 12 trims", trims)
		}
	})
}

func TestChangeOfGroupSettingsIsAudited(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n, ctx := b.Start(), t.Context()
		n.Create(control.StreamSpec{Name: "s"})
		g := connectAs(t, n, "ann").Queue("s").Group("g")
		must(0, g.Ensure(ctx, client.GroupConfig{}))(t)
		from := must(g.Info(ctx))(t).Config
		for range 30 { // as workers may do at each start
			must(0, g.Update(ctx, from))(t)
		}
		time.Sleep(time.Second)
		unchanged := len(brokerEntries(t, n))
		to := from
		to.DeleteAfter, to.MaxAttempts = time.Hour, 1
		must(0, g.Change(ctx, from, to))(t)
		must(0, g.Pause(ctx))(t)
		time.Sleep(time.Second)
		var got []string
		for _, e := range brokerEntries(t, n)[unchanged:] {
			got = append(got, e.Actor+" "+e.Action+" "+e.Result+" "+e.Detail)
		}
		want := []string{"default/ann update-group-settings ok shards=0 delete_after=1h max_attempts=1", "default/ann pause-group ok shards=0"}
		if !slices.Equal(got, want) || unchanged > 10 {
			t.Errorf("after %d entries of updates that changed nothing, the entries are %q, want %q", unchanged, got, want)
		}
	})
}

func TestAuditIDsDoNotRepeatAfterARestore(t *testing.T) {
	restores := map[string]func(t *testing.T, n *Node, dir string) (restore func()){
		"backup": func(t *testing.T, n *Node, dir string) func() {
			export, name := must(n.API().ExportCatalog(t.Context()))(t), must(n.API().Nodes(t.Context()))(t)[0].Name
			return func() {
				plan := must(controlplane.PlanRestore(controlplane.RestoreConfig{
					Backup: "b", Catalog: &export, Logs: must(controlplane.ExportedLogs(&export))(t),
					Cluster: export.Cluster, Brokers: []brokerapi.Node{{ID: name}}, Single: true,
				}))(t)
				must(0, plan.WriteCatalog(t.Context(), dir, ""))(t)
			}
		},
		"copied files": func(t *testing.T, n *Node, dir string) func() {
			saved := t.TempDir()
			n.Stop()
			must(0, os.CopyFS(saved, os.DirFS(dir)))(t)
			n.Boot()
			return func() { must(0, os.CopyFS(dir, os.DirFS(saved)))(t) }
		},
	}
	for name, backUp := range restores {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				n, ctx := b.Start(), t.Context()
				n.Create(control.StreamSpec{Name: "s"})
				dir := filepath.Join(n.cfg.Dir, "control")
				restore := backUp(t, n, dir)
				for _, key := range []string{"a", "b", "c", "d", "e"} {
					apiAs(t, n, key)
				}
				var archived uint64
				for e, err := range n.API().Tenancy().Audit(ctx, "", 0) {
					archived = must(e, err)(t).ID
				}
				n.Stop()
				time.Sleep(time.Minute)
				must(0, os.RemoveAll(dir))(t)
				restore()
				n.Boot()
				n.Create(control.StreamSpec{Name: "later"})
				var actions []string
				for e, err := range n.API().Tenancy().Audit(ctx, "", archived) {
					actions = append(actions, must(e, err)(t).Action)
				}
				if !slices.Contains(actions, "create-stream") || actions[0] != "restore-catalog" {
					t.Errorf("the entries after id %d are %q", archived, actions)
				}
			})
		})
	}
}
