// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/migrate"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// nextFormat is the version that an upgraded cluster lacks.
const nextFormat = control.FormatMinimum + 1

var (
	withNextFormat    = control.FormatRange{Min: control.FormatMinimum, Max: nextFormat}
	withoutNextFormat = control.FormatRange{Min: control.FormatMinimum, Max: control.FormatMinimum}
	heldBack          = control.FormatRange{Min: control.FormatMinimum, Max: control.FormatMinimum, Held: true}
)

// withNextRelease runs f with an instance and three brokers that support [nextFormat].
func withNextRelease(t *testing.T, f func(*rig)) {
	withRig(t, 3, control.Log{Replicas: 3}, func(r *rig) {
		r.Formats = withNextFormat
		for node := range r.nodes {
			r.must(r.restartWith(node, withNextFormat))
		}
		r.run(3)
		f(r)
	})
}

func (r *rig) restartWith(node string, formats control.FormatRange) error {
	r.nodes[node].formats = formats
	return r.restart(node)
}

// raise asks for [nextFormat] while the cluster runs.
func (r *rig) raise() error {
	result := make(chan error, 1)
	go func() {
		_, err := r.RaiseFormat(r.ctx, nextFormat)
		result <- err
	}()
	time.Sleep(time.Millisecond) // so that no step coincides with the request's deadline
	for len(result) == 0 {
		r.run(1)
		synctest.Wait()
	}
	return <-result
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

func TestFormatRisesOnlyWhenAnOperatorAsks(t *testing.T) {
	withNextRelease(t, func(r *rig) {
		r.run(60)
		r.must(r.restartWith("b1", withoutNextFormat))
		r.must(r.restartWith("b1", withNextFormat))
		r.run(3)
		r.expectFormat(control.FormatMinimum)

		r.must(r.raise())
		r.must(r.raise())
		r.expectFormat(nextFormat)
		if events := r.Events(r.ctx, 0); !slices.ContainsFunc(events, func(e control.Event) bool { return strings.HasSuffix(e.Message, "9 to 10") }) {
			r.t.Errorf("no event reports the new version: %+v", events)
		}
		r.refused(r.restartWith("b1", withoutNextFormat), code.PermissionDenied, "format version 10")
		r.refused(r.restartWith("b1", heldBack), code.PermissionDenied, "max_format")
		if status, err := r.RaiseFormat(r.ctx, control.FormatMinimum); err != nil || status.Version != nextFormat {
			r.t.Errorf("a rise to a version that is already passed: %+v, %v", status, err)
		}
		_, err := r.RaiseFormat(r.ctx, nextFormat+1)
		r.refused(err, code.BadRequest, "supports up to 10")
	})
}

func TestRefusedRiseNamesTheHolderAndLeavesNoTrace(t *testing.T) {
	for text, c := range map[string]struct {
		hold     func(*rig)
		want     code.Code
		inStatus []string
	}{
		"b2 runs a release":     {func(r *rig) { r.must(r.restartWith("b2", withoutNextFormat)) }, code.Unsupported, nil},
		"b2 has max_format set": {func(r *rig) { r.must(r.restartWith("b2", heldBack)) }, code.Unsupported, []string{"b2"}},
		"b2 has max_format set to 9": {func(r *rig) { // a stop does not end the hold
			r.must(r.restartWith("b2", heldBack))
			r.nodes["b2"].down = true
		}, code.Unsupported, []string{"b2"}},
		"b2 is down":            {func(r *rig) { r.nodes["b2"].down = true }, code.Unavailable, nil},
		"cp2 has not responded": {func(r *rig) { r.instances = []brokerapi.Instance{{URL: "cp2"}} }, code.Unavailable, nil},
		"b2 serves clients or gateways of an earlier release, which you must upgrade or stop: shop": {func(r *rig) {
			r.nodes["b2"].olderClients = []string{"shop"}
		}, code.Unsupported, nil},
		"standby b runs a release": {func(r *rig) { // it has gone back, and nothing else in its report differs
			r.must(r.ReportStandby(r.ctx, "b", control.StandbyReport{}, nextFormat))
			r.must(r.ReportStandby(r.ctx, "b", control.StandbyReport{}, 0))
		}, code.Unsupported, nil},
		"standby b has not reported": {func(r *rig) {
			r.must(r.ReportStandby(r.ctx, "b", control.StandbyReport{}, nextFormat))
			time.Sleep(control.StandbySilence)
		}, code.Unsupported, nil},
		"cp2 runs a release": {func(r *rig) {
			r.instances = []brokerapi.Instance{{URL: "cp2", Responded: true, Formats: withoutNextFormat}}
		}, code.Unsupported, nil},
	} {
		t.Run(text, func(t *testing.T) {
			withNextRelease(t, func(r *rig) {
				c.hold(r)
				r.run(3)
				r.refused(r.raise(), c.want, text)
				r.expectFormat(control.FormatMinimum, c.inStatus...)
				r.must(r.restartWith("b1", withoutNextFormat))
			})
		})
	}
}

func TestRiseFollowsTheUpgradeOfClientsAndStandbysAtOnce(t *testing.T) {
	withNextRelease(t, func(r *rig) {
		r.nodes["b2"].olderClients = []string{"shop"}
		r.must(r.ReportStandby(r.ctx, "b", control.StandbyReport{}, 0))
		r.run(1)
		r.beat()
		time.Sleep(time.Millisecond)
		r.nodes["b2"].olderClients = nil // its latest heartbeat still names the client
		r.must(r.ReportStandby(r.ctx, "b", control.StandbyReport{}, nextFormat))
		r.must(r.raise())
		r.expectFormat(nextFormat)
	})
}

func TestOnlyANewClusterStartsAtTheNewestFormat(t *testing.T) {
	for name, c := range map[string]struct {
		first  fakeNode
		before func(*rig) // runs before the first broker has registered
		want   control.Format
	}{
		"new":                        {fakeNode{newDirectory: true}, func(*rig) {}, nextFormat},
		"broker has max_format":      {fakeNode{newDirectory: true, formats: heldBack}, func(*rig) {}, control.FormatMinimum},
		"instance has max_format":    {fakeNode{newDirectory: true}, func(r *rig) { r.Formats = heldBack }, control.FormatMinimum},
		"directory is not new":       {fakeNode{}, func(*rig) {}, control.FormatMinimum},
		"catalog has another broker": {fakeNode{newDirectory: true}, func(r *rig) { r.wipe("b1") }, control.FormatMinimum},
		"catalog was lost under a running broker": {fakeNode{newDirectory: true}, func(r *rig) {
			time.AfterFunc(brokerapi.HeartbeatInterval, func() {
				_, _ = r.heartbeat(r.ctx, caller{node: "b1", head: store.Head{Version: 99, Tag: "lost"}}, brokerapi.Report{})
			})
		}, control.FormatMinimum},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, 1, control.Log{Replicas: 1}, func(r *rig) {
				empty, err := store.Open(r.ctx, noBackend{}, store.Options{})
				r.must(err)
				r.must(migrate.Run(r.ctx, empty, ""))
				r.use(empty)
				r.nodes = map[string]*fakeNode{"b2": &c.first}
				c.before(r)
				r.wipe("b2")
				if snap := r.snapshot(); snap.Format != c.want || snap.NextFormat != 0 {
					t.Errorf("got version %d, rising to %d; want %d", snap.Format, snap.NextFormat, c.want)
				}
			})
		})
	}
}

func TestRiseDoesNotWaitForADeadBroker(t *testing.T) {
	withNextRelease(t, func(r *rig) {
		r.nodes["b2"].down = true
		r.run(3)
		began := time.Now() // virtual
		_, err := r.RaiseFormat(r.ctx, nextFormat)
		r.refused(err, code.Unavailable, "b2 is down")
		if waited := time.Since(began); waited > 0 {
			r.t.Errorf("the refusal took %v", waited)
		}
	})
}

func TestFormatIsUsedOnlyOnceEveryDirectoryHasRecordedIt(t *testing.T) {
	withNextRelease(t, func(r *rig) {
		r.nodes["b2"].readOnly = true
		err := r.raise()
		r.refused(err, code.Unavailable, "b2 has yet to record version 10")
		r.wantSubcode(err, code.FormatRising)
		r.expectFormat(control.FormatMinimum, "b2")
		r.refused(r.restartWith("b1", withoutNextFormat), code.PermissionDenied, "upgrade") // it has recorded the version
		if s := r.Status(r.ctx).Format; s.Next != nextFormat {
			t.Errorf("the status hides that the way back is closed: %+v", s)
		}
		r.use(r.store) // the rise outlives its instance
		r.Formats = withNextFormat
		r.nodes["b2"].readOnly = false
		r.run(3)
		r.expectFormat(nextFormat)
	})
}

// R17: such a broker would still drop a record for the dedup id of another key.
func TestRaiseFailsUntilEveryBrokerHasAppliedIt(t *testing.T) {
	withNextRelease(t, func(r *rig) {
		r.nodes["b2"].applied = r.snapshot().Version
		for range 2 {
			err := r.raise()
			r.refused(err, code.Unavailable, "b2 is down, or has yet to apply")
			r.wantSubcode(err, code.FormatRising)
		}
		r.nodes["b2"].applied = 0
		r.must(r.raise())
	})
}

func TestCatalogRisesToTheFormatOfADirectoryOnceEveryBrokerCan(t *testing.T) {
	withNextRelease(t, func(r *rig) {
		reportAhead := func() {
			r.run(1)
			ahead := r.fleet()["b1"]
			ahead.RecordedFormat = nextFormat
			r.receive(ahead)
			r.must(r.advanceFormat(r.ctx))
			r.run(3)
		}
		r.must(r.restartWith("b2", withoutNextFormat))
		reportAhead()
		r.expectFormat(control.FormatMinimum)
		r.must(r.restartWith("b2", withNextFormat))
		reportAhead()
		r.expectFormat(nextFormat)
	})
}

func TestCatalogFromBeforeARiseLearnsTheFormatFromABroker(t *testing.T) {
	withNextRelease(t, func(r *rig) {
		later := r.snapshot()
		later.Format = nextFormat
		_, err := r.recover(r.ctx, caller{node: "b1", head: store.Head{Version: later.Version + 9, Tag: "lost"}}, brokerapi.Recovery{Snapshot: later})
		r.must(err)
		r.expectFormat(nextFormat)
	})
}

func TestSingleNodeRisesInOneCommit(t *testing.T) {
	withRig(t, 1, control.Log{Replicas: 1}, func(r *rig) {
		report := brokerapi.Report{Node: "b1", OlderClients: []string{"shop"}}
		r.Coordinator = New(r.store, slog.New(slog.DiscardHandler), func() brokerapi.Report { return report })
		r.Formats = withNextFormat
		before := r.store.Head().Version
		_, err := r.RaiseFormat(r.ctx, nextFormat)
		r.refused(err, code.Unsupported, "shop")
		report.OlderClients = nil
		_, err = r.RaiseFormat(r.ctx, nextFormat)
		r.must(err)
		if snap := r.snapshot(); snap.Format != nextFormat || snap.Version != before+1 {
			t.Errorf("the format version is %d after %d commits", snap.Format, snap.Version-before)
		}
	})
}

func TestCatalogThatIsLostUnderARunningInstanceGetsItsFormat(t *testing.T) {
	withRig(t, 1, control.Log{Replicas: 1}, func(r *rig) {
		empty, err := store.Open(r.ctx, noBackend{}, store.Options{})
		r.must(err)
		r.use(empty)
		r.must(r.advanceFormat(r.ctx))
		r.expectFormat(control.FormatMinimum)
	})
}

func TestProcessFromBeforeAMigrationIsRefused(t *testing.T) {
	withRig(t, 1, control.Log{Replicas: 1}, func(r *rig) {
		earlier := control.FormatRange{Min: control.FormatBase, Max: 8}
		paused := caller{node: "b1", incarnation: r.nodes["b1"].incarnation}
		s, err := store.Open(r.ctx, noBackend{}, store.Options{})
		r.must(err)
		r.must(s.Transact(r.ctx, func(tx *store.Tx) error {
			tx.RaiseFormat(6, 0)
			tx.PutNode(store.Node{ID: "b1", Incarnation: paused.incarnation, Formats: earlier})
			return nil
		}))
		saved, err := s.Snapshot(r.ctx)
		r.must(err)
		r.must(migrate.Run(r.ctx, s, ""))
		r.use(s)

		if _, err := r.heartbeat(r.ctx, paused, brokerapi.Report{}); !errors.Is(err, refusalError(brokerapi.Superseded)) {
			t.Errorf("the heartbeat of a process that was paused got %v", err)
		}
		paused.head = store.Head{Version: 99, Tag: "lost"}
		_, err = r.recover(r.ctx, paused, brokerapi.Recovery{Snapshot: saved})
		r.refused(err, code.PermissionDenied, "upgrade it")
		r.refused(r.restartWith("b1", earlier), code.PermissionDenied, "upgrade it")
		r.refused(r.restartWith("b1", control.FormatRange{Min: control.FormatBase, Max: 6, Held: true}), code.PermissionDenied, "max_format")

		// After its upgrade, the broker may restore a lost catalog from the same snapshot.
		_, err = r.recover(r.ctx, paused, brokerapi.Recovery{Snapshot: saved, Formats: control.SupportedFormats(0)})
		r.must(err)
		r.must(r.restartWith("b1", control.SupportedFormats(0)))
		_, err = r.heartbeat(r.ctx, caller{node: "b1", incarnation: r.nodes["b1"].incarnation}, brokerapi.Report{})
		r.must(err)
	})
}

func TestExportOfALaterFormatIsRefused(t *testing.T) {
	e := control.CatalogExport{Rows: []control.CatalogRow{{Kind: "feature", Key: "format", Value: []byte(`{"version":4,"next":99}`)}}}
	if _, err := store.ExportedLogs(&e); !errors.Is(err, catalog.ErrNewer) || !strings.Contains(err.Error(), "format version 99") {
		t.Errorf("got %v, want a refusal that names the version", err)
	}
}
