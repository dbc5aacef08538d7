// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/control/brokerapi"
)

// withUpgradedCluster runs f with three brokers of this release, whose ranges it may change.
func withUpgradedCluster(t *testing.T, f func(*rig)) {
	withReleasedCluster(t, func(r *rig) {
		r.upgrade(0, "b1", "b2", "b3")
		f(r)
	})
}

// need demands version 7 while the cluster runs.
func (r *rig) need() error {
	result := make(chan error, 1)
	go func() { result <- r.NeedFormat(r.ctx, control.FormatAwaitOpen, "a feature") }()
	time.Sleep(time.Millisecond) // so that no step coincides with the demand's deadline
	for len(result) == 0 {
		r.run(1)
		synctest.Wait()
	}
	return <-result
}

// restartAt6 restarts a broker with release 0.9.
func (r *rig) restartAt6(node string) error {
	r.nodes[node].formats = control.FormatRange{Min: control.FormatBase, Max: control.FormatTiering}
	return r.restart(node)
}

func TestFormatAbove6RisesOnlyOnDemand(t *testing.T) {
	withUpgradedCluster(t, func(r *rig) {
		var logged strings.Builder
		r.log = slog.New(slog.NewTextHandler(&logged, nil))
		r.run(60)
		r.must(r.restartAt6("b1"))
		r.upgrade(0, "b1")
		r.expectFormat(control.FormatTiering)

		r.must(r.need())
		r.must(r.need())
		r.expectFormat(control.FormatAwaitOpen)
		r.refused(r.restartAt6("b1"), code.PermissionDenied, "format version 7")
		const line = `the way back to releases without it is closed" format=7 cause="a feature needs it"`
		if strings.Count(logged.String(), line) != 1 {
			r.t.Errorf("want one line with the cause, got:\n%s", &logged)
		}
	})
}

func TestRefusedFormatDemandNamesTheHolderAndLeavesNoTrace(t *testing.T) {
	for text, c := range map[string]struct {
		hold     func(*rig)
		want     code.Code
		inStatus []string
	}{
		"b2 runs a release":          {func(r *rig) { r.must(r.restartAt6("b2")) }, code.Unsupported, nil},
		"b2 has max_format set to 6": {func(r *rig) { r.upgrade(control.FormatTiering, "b2") }, code.Unsupported, []string{"b2"}},
		"b2 is down":                 {func(r *rig) { r.nodes["b2"].down = true }, code.Unavailable, nil},
		"cp2 has not responded":      {func(r *rig) { r.instances = []brokerapi.Instance{{URL: "cp2"}} }, code.Unavailable, nil},
		"cp2 runs a release": {func(r *rig) {
			r.instances = []brokerapi.Instance{{URL: "cp2", Responded: true, Formats: control.FormatRange{Min: 1, Max: 6}}}
		}, code.Unsupported, nil},
		"instance has max_format": {func(r *rig) {
			r.Formats = control.SupportedFormats(control.FormatTiering)
		}, code.Unsupported, []string{"this control plane instance"}},
	} {
		t.Run(text, func(t *testing.T) {
			withUpgradedCluster(t, func(r *rig) {
				c.hold(r)
				r.run(3)
				r.refused(r.need(), c.want, text)
				r.expectFormat(control.FormatTiering, c.inStatus...)

				r.instances, r.Formats = nil, control.SupportedFormats(0)
				r.upgrade(0, "b2")
				r.must(r.restartAt6("b1"))
			})
		})
	}
}

func TestFormatDemandDoesNotWaitForADeadBroker(t *testing.T) {
	withUpgradedCluster(t, func(r *rig) {
		r.nodes["b2"].down = true
		r.run(3)
		began := time.Now() // virtual
		r.refused(r.NeedFormat(r.ctx, control.FormatAwaitOpen, "a feature"), code.Unavailable, "b2 is down")
		if waited := time.Since(began); waited > 0 {
			r.t.Errorf("the refusal took %v", waited)
		}
	})
}

func TestDemandedFormatWaitsForEveryDirectoryAndOutlivesItsInstance(t *testing.T) {
	withUpgradedCluster(t, func(r *rig) {
		r.nodes["b2"].readOnly = true
		r.refused(r.need(), code.Unavailable, "b2 has yet to record version 7")
		r.expectFormat(control.FormatTiering, "b2")
		r.use(r.store)
		r.nodes["b2"].readOnly = false
		r.run(3)
		r.expectFormat(control.FormatAwaitOpen)
	})
}

func TestFormatCanBeDemandedBeforeTheFirstLog(t *testing.T) {
	withRig(t, 1, control.Log{Replicas: 1}, func(r *rig) {
		empty, err := store.Open(r.ctx, noBackend{}, store.Options{})
		r.must(err)
		r.use(empty)
		clear(r.nodes)
		r.refused(r.need(), code.Unavailable, "no broker has registered")
		r.wipe("b1")
		r.wipe("b2")
		r.nodes["b2"].down = true
		r.refused(r.need(), code.Unavailable, "b2 is down")
		r.nodes["b2"].down = false
		r.run(1)
		r.must(r.need())
		r.expectFormat(control.FormatAwaitOpen)
	})
}

func TestCatalogRisesToTheFormatOfADirectory(t *testing.T) {
	withUpgradedCluster(t, func(r *rig) {
		ahead := r.fleet()["b1"]
		ahead.RecordedFormat = control.FormatAwaitOpen
		r.receive(ahead)
		r.must(r.advanceFormat(r.ctx))
		r.run(3)
		r.expectFormat(control.FormatAwaitOpen)
	})
}

func TestNewQueueWithARuleDemandsItsFormat(t *testing.T) {
	withUpgradedCluster(t, func(r *rig) {
		r.must(r.restartAt6("b2"))
		r.run(3)
		spec := control.LogSpec{Name: "q", Unmatched: new(control.UnmatchedDrop)}
		_, _, err := r.Logs().Create(r.ctx, control.PresetQueue, control.DefaultTenant, control.DefaultNamespace, spec)
		r.refused(err, code.Unsupported, "b2 runs a release")
	})
}

func TestAttachedAndRecoveredLogsDemandTheirFormat(t *testing.T) {
	withUpgradedCluster(t, func(r *rig) {
		r.must(r.restartAt6("b2"))
		r.run(3)
		l := control.Log{ID: batch.LogID{2}, Name: "found", Shards: 1, Replicas: 1, KafkaConfigs: control.KafkaAwaitOpen + "=true"}
		l.SetDefaults()

		beat := r.fleet()["b1"]
		beat.Orphans = []control.Orphan{{ID: l.ID.String(), Shards: []uint32{0}}}
		r.receive(beat)
		_, err := r.Attach(r.ctx, l)
		r.refused(err, code.Unsupported, "b2 runs a release")

		r.tier.passed = time.Now() // the rig has no store
		r.refused(r.commitRecovery(r.ctx, &streamRecovery{log: l}), code.Unsupported, "b2 runs a release")
	})
}
