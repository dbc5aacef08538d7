// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func (r *rig) expectStandby(state, warning string) {
	r.t.Helper()
	var s control.Status
	r.DescribeSite(&s, time.Now())
	warned := len(s.Warnings) > 0
	if s.Standbys[0].State != state || warned != (warning != "") || !strings.Contains(fmt.Sprint(s.Warnings), warning) {
		r.t.Errorf("got %+v with %v, want %s with %q", s.Standbys, s.Warnings, state, warning)
	}
}

func TestStandbyThatIsSilentStoppedOrBehindIsAWarning(t *testing.T) {
	runRig(t, true, 1, control.Log{Shards: 1, Replicas: 1}, func(r *rig) {
		r.must(r.store.Transact(r.ctx, func(tx *store.Tx) error {
			tx.RaiseFormat(control.FormatStandby, 0)
			return nil
		}))
		report := func(s control.StandbyReport) { r.must(r.ReportStandby(r.ctx, "b", s)) }
		before := r.store.Head().Version
		for range 24 {
			report(control.StandbyReport{LagSeconds: 0.2})
			time.Sleep(control.StandbyReportInterval)
			r.expectStandby(control.StandbyFollowing, "")
		}
		if commits := r.store.Head().Version - before; commits != 6 {
			r.t.Errorf("two minutes of equal reports took %d commits, want 6", commits)
		}
		report(control.StandbyReport{Copying: 1})
		r.expectStandby(control.StandbyCopying, "")
		report(control.StandbyReport{LagSeconds: 90})
		r.expectStandby(control.StandbyFollowing, "90 s behind")
		report(control.StandbyReport{StoppedShards: []control.StoppedShard{{Log: "t/n/l", Shard: 2, Reason: "diverged"}}})
		r.expectStandby(control.StandbyStopped, "shard 2 of t/n/l: diverged")

		time.Sleep(control.StandbySilence)
		r.use(r.store) // an instance that has had no report
		r.expectStandby(control.StandbySilent, "margay standby forget b")
		r.must(r.ForgetStandby(r.ctx, "b"))
		r.refused(r.ForgetStandby(r.ctx, "b"), code.NotFound, "no standby")

		for i := range maxStandbys {
			r.must(r.ReportStandby(r.ctx, fmt.Sprint("s", i), control.StandbyReport{}))
		}
		r.refused(r.ReportStandby(r.ctx, "b", control.StandbyReport{}), code.TooMany, "at most")
	})
}
