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

// nextFormat is a version that no release has yet.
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
		r.Coordinator = New(r.store, slog.New(slog.DiscardHandler), func() brokerapi.Report { return brokerapi.Report{} })
		r.Formats = withNextFormat
		before := r.store.Head().Version
		_, err := r.RaiseFormat(r.ctx, nextFormat)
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
