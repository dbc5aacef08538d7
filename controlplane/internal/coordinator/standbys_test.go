// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"fmt"
	"strings"
	"testing"
	"time"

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
	withRig(t, 1, control.Log{Shards: 1, Replicas: 1}, func(r *rig) {
		report := func(s control.StandbyReport) { r.must(r.ReportStandby(r.ctx, "b", s, 0)) }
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
			r.must(r.ReportStandby(r.ctx, fmt.Sprint("s", i), control.StandbyReport{}, 0))
		}
		r.refused(r.ReportStandby(r.ctx, "b", control.StandbyReport{}, 0), code.TooMany, "at most")
	})
}

func TestLagIncludesTheAgeOfAnOverdueReport(t *testing.T) {
	withRig(t, 1, control.Log{Shards: 1, Replicas: 1}, func(r *rig) {
		first, second := r.Coordinator, New(r.store, r.log, nil)
		expectLag := func(c *Coordinator, want float64) {
			t.Helper()
			var status control.Status
			c.DescribeSite(&status, time.Now())
			listed, err := c.Standbys(r.ctx, time.Now())
			r.must(err)
			if listed[0].LagSeconds != want || status.Standbys[0].LagSeconds != want {
				t.Fatalf("the list has %+v and the status %+v, want a lag of %v", listed, status.Standbys, want)
			}
		}
		report := func(c *Coordinator) {
			r.must(c.ReportStandby(r.ctx, "b", control.StandbyReport{LagSeconds: 0.5}, 0))
			time.Sleep(control.StandbyReportInterval)
		}
		for range 12 { // the last stored report is the ninth
			report(first)
			expectLag(first, 0.5)
			expectLag(second, 0.5)
		}
		time.Sleep(3 * time.Second)
		expectLag(first, 8.5)
		time.Sleep(27 * time.Second)
		expectLag(first, 35.5)
		expectLag(second, 50.5)

		report(second) // what the first instance has heard is now outdated
		expectLag(first, 0.5)
		expectLag(second, 0.5)
	})
}
