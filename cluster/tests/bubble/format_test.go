// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"errors"
	"path"
	"strings"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster/internal/trio"
	"margay.dev/node"
	"margay.dev/storage/vfs"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// liftMaxFormat restarts a node without max_format, which leaves it as an upgrade does.
func (n *Node) liftMaxFormat() {
	n.Stop()
	n.cfg.MaxFormat = 0
	n.Boot()
}

func wantFormat(t *testing.T, api *control.Client, want control.Format) {
	t.Helper()
	if got := must(api.Status(t.Context()))(t).Format; got.Version != want {
		t.Fatalf("the format is %+v, want version %d", got, want)
	}
}

func TestRiseReachesOpenShardsAndConnectedClients(t *testing.T) {
	if trio.Enabled() {
		t.Skip("changes the settings of a single node")
	}
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start(func(cfg *node.Config) { cfg.MaxFormat = control.FormatMinimum })
		n.Create(control.StreamSpec{Name: "s"})
		n.liftMaxFormat()
		api, p := n.API(), n.Connect().Publisher("s")
		wantFormat(t, api, control.FormatMinimum)
		duplicate := func(id, key string) bool {
			return publish(t, p, client.Record{DedupID: id, Key: []byte(key)}).Duplicate
		}
		manyIDs := func() error {
			_, err := api.Logs(control.PresetStream).Update(t.Context(), "default", "default", "s", 0, control.LogPatch{MaxDedupIDs: new(int64(3_000_000))})
			return err
		}
		if duplicate("1", "a") || !duplicate("1", "b") {
			t.Error("at version 9, the id alone must decide")
		}
		if err := manyIDs(); !errors.Is(err, code.Unsupported) || !strings.Contains(err.Error(), "format raise 10") {
			t.Errorf("a setting that the previous release refuses got %v", err)
		}

		must(api.RaiseFormat(t.Context(), control.FormatSharedIDs))(t)
		if duplicate("2", "a") || duplicate("2", "b") {
			t.Error("an id has dropped a record with another key")
		}
		if !duplicate("1", "a") || !duplicate("2", "b") {
			t.Error("a record was stored twice")
		}
		must(0, manyIDs())(t)
	})
}

func TestNewNodeAndClusterStartAtTheNewestFormat(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) { wantFormat(t, b.Start().API(), control.NewestFormat()) })
	Run(t, 1, func(t *testing.T, b *Bubble) { wantFormat(t, startBrokers(t, b).API(), control.NewestFormat()) })
}

func TestRecoveryNeedsTheFormatOfItsObjects(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a := newArchive(t, b)
		startUpgraded := func() {
			a.maxFormat = control.FormatMinimum
			a.startNode()
			a.client.Close()
			a.node.liftMaxFormat()
			a.use(a.node)
			a.claim()
		}
		wantDescribed := func(prefix string) {
			t.Helper()
			described := must(vfs.ReadFile(a.fs, path.Join(storeDir, a.id, "shard-0.json"), 1<<20))(t)
			if !strings.HasPrefix(string(described), prefix) {
				t.Errorf("the description begins with %.20s, want %s", described, prefix)
			}
		}
		startUpgraded()
		a.create(control.LogSpec{})
		a.write(0, 40)
		wantDescribed(`{"format":1,`)
		must(a.api.RaiseFormat(t.Context(), control.FormatSharedIDs))(t)
		a.settle()
		wantDescribed(`{"format":3,`)

		startUpgraded()
		if _, err := a.try(control.RecoverRequest{}); err == nil || !strings.Contains(err.Error(), "format raise 10") {
			t.Errorf("the recovery at version 9 got %v", err)
		}
		a.settle()
		wantFormat(t, a.api, control.FormatMinimum)
		wantDescribed(`{"format":3,`)
		must(a.api.RaiseFormat(t.Context(), control.FormatSharedIDs))(t)
		a.wantState(control.RecoveryDone, control.RecoverRequest{})
	})
}
