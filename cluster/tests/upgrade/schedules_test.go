// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"fmt"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/wire/control"
)

// addSchedules adds schedules to the load.
func (r *rolling) addSchedules() {
	r.t.Helper()
	const name = "scheduled"
	r.Create(control.PresetQueue, control.LogSpec{Name: name})
	r.Await(name, local.Online)
	conn := r.Connect(client.WithDeliveryTimeout(client.MaxDeliveryTimeout))
	cfg := workload.Config{Log: name, Pause: 50 * time.Millisecond, Connect: func(...client.Option) *client.Client { return conn }}
	w, err := workload.StartSchedules(within(r.t), cfg, time.Second)
	must(r.t, err)
	r.t.Cleanup(w.Close)
	r.workloads = append(r.workloads, w)
}

func TestReleasedBinaryAgreesOnTheTicksOfStoredExpressions(t *testing.T) {
	needReleased(t)
	month := int(time.Now().AddDate(0, 3, 0).Month()) // no tick comes during the test
	first := map[string]client.ScheduleInfo{}
	check := func(x client.ScheduleInfo, err error) {
		t.Helper()
		must(t, err)
		if was, seen := first[x.Name]; !seen {
			first[x.Name] = x
		} else if x.Config.Cron != was.Config.Cron || !x.Next.Equal(was.Next) || x.Problem != "" {
			t.Errorf("%+v has become %+v", was, x)
		}
	}
	declare := func(p *process.Process, prefix string, expressions ...string) {
		t.Helper()
		q := p.Connect().Queue("jobs")
		for i, cron := range expressions {
			r, err := q.Schedule(fmt.Sprint(prefix, i)).Create(within(t), client.ScheduleConfig{Cron: fmt.Sprintf(cron, month)})
			check(r.ScheduleInfo, err)
		}
		for name := range first {
			check(q.Schedule(name).Info(within(t)))
		}
	}
	misread := []string{"0 0 * %d fri-tue/2", "0 0 1-7 %d */7"}
	old := process.Start(t, process.Config{Binary: *released})
	runSteps(t, *released, old, "margay", []step{{command: "queue create jobs"}})
	declare(old, "old", misread...)
	old.Stop()
	p := process.Start(t, process.Config{Data: old.Data()})
	declare(p, "old", misread...)
	declare(p, "new", append(misread, "30/30 */24 1 %d *")...)
	p.Stop()
	old.Start()
	declare(old, "old", misread...)
}
