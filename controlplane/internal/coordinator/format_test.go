// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/control/brokerapi"
)

// withReleasedCluster runs f with three brokers of release 0.8 and one log.
func withReleasedCluster(t *testing.T, f func(*rig)) {
	withFirstFormat(t, 3, control.Log{Replicas: 3}, func(r *rig) {
		for node := range r.nodes {
			r.must(r.downgrade(node))
		}
		r.run(3)
		r.expectFormat(control.FormatTransactions, "b1", "b2", "b3")
		f(r)
	})
}

// upgrade restarts brokers with this release and a limit on the version.
func (r *rig) upgrade(limit control.Format, nodes ...string) {
	r.t.Helper()
	for _, node := range nodes {
		r.nodes[node].formats, r.nodes[node].startPrefix = control.SupportedFormats(limit), control.TransactionsPrefix
		r.must(r.restart(node))
	}
	r.run(3)
}

// downgrade restarts a broker with release 0.8.
func (r *rig) downgrade(node string) error {
	r.nodes[node].formats, r.nodes[node].startPrefix = control.FormatRange{}, control.TransactionsPrefix
	return r.restart(node)
}

func (r *rig) expectFormat(version control.Format, holders ...string) {
	r.t.Helper()
	s := r.Status(r.ctx).Format
	var got []string
	for _, h := range s.HeldBy {
		got = append(got, h.Name)
	}
	if s.Version != version || r.snapshot().Format != version || !slices.Equal(got, holders) {
		r.t.Fatalf("brokers get version %d, and the status is %+v; want %d, held by %q", r.snapshot().Format, s, version, holders)
	}
}

func TestFormatRisesWithTheLastBrokerAndThenKeepsEarlierReleasesOut(t *testing.T) {
	withReleasedCluster(t, func(r *rig) {
		r.upgrade(0, "b1", "b2")
		r.expectFormat(control.FormatTransactions, "b3")
		r.upgrade(0, "b3")
		r.expectFormat(control.FormatAutomatic)
		events := r.Events(r.ctx, 0)
		if !slices.ContainsFunc(events, func(e control.Event) bool {
			return e.Kind == control.EventFormat && strings.HasSuffix(e.Message, "3 to 6")
		}) {
			r.t.Errorf("no event reports the new version: %+v", events)
		}
		r.refused(r.downgrade("b1"), code.PermissionDenied, "format version 6")
		r.nodes["b1"].formats = control.SupportedFormats(control.FormatTransactions)
		r.refused(r.restart("b1"), code.PermissionDenied, "max_format")
	})
}

func TestFormatIsUsedOnlyOnceEveryDirectoryHasRecordedIt(t *testing.T) {
	withReleasedCluster(t, func(r *rig) {
		r.nodes["b2"].readOnly = true
		r.upgrade(0, "b1", "b2", "b3")
		r.expectFormat(control.FormatTransactions, "b2")
		r.refused(r.downgrade("b1"), code.PermissionDenied, "upgrade") // the others have recorded it
		if s := r.Status(r.ctx).Format; s.Next != control.FormatAutomatic {
			t.Errorf("the status hides that the way back is closed: %+v", s)
		}
		r.nodes["b2"].readOnly = false
		r.upgrade(0, "b1")
		r.expectFormat(control.FormatAutomatic)
	})
}

func TestOneBrokerHoldsTheFormatBackEvenWhileItIsDown(t *testing.T) {
	withReleasedCluster(t, func(r *rig) {
		r.upgrade(control.FormatTransactions, "b1")
		r.upgrade(0, "b2", "b3")
		r.expectFormat(control.FormatTransactions, "b1")
		r.nodes["b1"].down = true
		r.use(r.store)
		r.run(5)
		r.expectFormat(control.FormatTransactions, "b1")
		r.must(r.downgrade("b2"))
		r.upgrade(0, "b1", "b2")
		r.expectFormat(control.FormatAutomatic)
	})
}

// An instance of release 0.8 stores a registration without its range.
func TestStoppedBrokerWithoutAStoredRangeIsNotCalledOld(t *testing.T) {
	run := control.Incarnation{StartID: control.TransactionsPrefix + "1"}
	v := formatView{st: &store.State{}}
	v.st.Format = control.FormatTransactions
	limit := v.brokerLimit(store.Node{Node: control.Node{ID: "b1", Incarnation: run}})
	if limit.max != control.FormatTransactions || !strings.Contains(limit.Reason, "max_format") {
		t.Errorf("its limit is %+v", limit)
	}
}

func TestFormatWaitsForABrokerThatIsDown(t *testing.T) {
	withReleasedCluster(t, func(r *rig) {
		r.upgrade(0, "b1", "b2")
		r.nodes["b1"].down = true
		r.run(3)
		r.upgrade(0, "b3")
		r.expectFormat(control.FormatTransactions, "b1")
		r.must(r.downgrade("b1"))
	})
}

func TestInstancesHoldTheFormatBack(t *testing.T) {
	for name, other := range map[string]brokerapi.Instance{
		"earlier release": {URL: "cp2", Responded: true},
		"max_format":      {URL: "cp2", Responded: true, Formats: control.SupportedFormats(control.FormatTransactions)},
		"silent":          {URL: "cp2"},
	} {
		t.Run(name, func(t *testing.T) {
			withReleasedCluster(t, func(r *rig) {
				r.instances = []brokerapi.Instance{other}
				r.upgrade(0, "b1", "b2", "b3")
				r.expectFormat(control.FormatTransactions, "cp2")
				r.instances[0] = brokerapi.Instance{URL: "cp2", Responded: true, Formats: control.SupportedFormats(0)}
				r.Formats = control.SupportedFormats(control.FormatTransactions)
				r.run(3)
				r.expectFormat(control.FormatTransactions, "this control plane instance")
				r.use(r.store)
				r.run(3)
				r.expectFormat(control.FormatAutomatic)
			})
		})
	}
}

func TestNewClusterHasTheAutomaticFormatWithItsFirstLog(t *testing.T) {
	runRig(t, func(*rig) {}, 3, control.Log{Replicas: 3}, func(r *rig) {
		r.expectFormat(control.FormatAutomatic)
		if events := r.Events(r.ctx, 0); slices.ContainsFunc(events, func(e control.Event) bool { return e.Kind == control.EventFormat }) {
			r.t.Errorf("the first log began in an earlier version: %+v", events)
		}
	})
}

func TestTransactionsAndAddedShardsNeedTheirFormat(t *testing.T) {
	withFirstFormat(t, 3, control.Log{Replicas: 3}, func(r *rig) {
		r.upgrade(0, "b1", "b2")
		r.upgrade(control.FormatElections, "b3")
		r.expectFormat(control.FormatElections, "b3")
		r.refused(r.EnableTransactions(r.ctx), code.Unsupported, "b3 has max_format set to 2")
		_, err := r.Grow(r.ctx, orders, 0, func(l *control.Log) error {
			l.Shards++
			return nil
		})
		r.refused(err, code.Unsupported, "b3 has max_format set to 2")
		if r.snapshot().Transactions {
			r.t.Fatal("brokers are told to use transactions although b3 may return to a release without them")
		}

		r.must(r.downgrade("b3"))
		r.run(3)
		r.must(r.EnableTransactions(r.ctx))
		if !r.snapshot().Transactions {
			r.t.Error("brokers are not told to use transactions")
		}
		r.nodes["b3"].startPrefix = ""
		r.refused(r.restart("b3"), code.PermissionDenied, "upgrade")
	})
}

func TestCatalogFromBeforeARiseLearnsTheFormatFromABroker(t *testing.T) {
	withReleasedCluster(t, func(r *rig) {
		later := r.snapshot()
		later.Format = control.FormatAutomatic
		_, err := r.recover(r.ctx, caller{node: "b1", head: store.Head{Version: later.Version + 9, Tag: "lost"}}, brokerapi.Recovery{Snapshot: later})
		r.must(err)
		r.expectFormat(control.FormatAutomatic)
	})
}

func TestExportOfALaterFormatIsRefused(t *testing.T) {
	e := control.CatalogExport{Rows: []control.CatalogRow{{Kind: "feature", Key: "format", Value: []byte(`{"version":4,"next":99}`)}}}
	if _, err := store.ExportedLogs(&e); !errors.Is(err, catalog.ErrNewer) || !strings.Contains(err.Error(), "format version 99") {
		t.Errorf("got %v, want a refusal that names the version", err)
	}
}

// withFirstFormat is [withRig] with brokers that announce no format version.
func withFirstFormat(t *testing.T, brokers int, l control.Log, f func(*rig)) {
	runRig(t, func(r *rig) { r.elects = false }, brokers, l, f)
}
