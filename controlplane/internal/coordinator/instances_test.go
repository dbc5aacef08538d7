// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"strings"
	"testing"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

func TestInstanceIsDownOnlyIfNoBrokerHearsFromIt(t *testing.T) {
	const url = "https://cp2:7421"
	heard := func(ago time.Duration) brokerapi.Instance {
		return brokerapi.Instance{URL: url, Responded: true, Silence: &ago}
	}
	never := func(since time.Duration) brokerapi.Instance { return brokerapi.Instance{URL: url, Silence: &since} }
	now := time.Now()
	for name, c := range map[string]struct {
		b1, b2 brokerapi.Instance
		want   string
	}{
		"one broker is cut off":     {heard(time.Hour), heard(time.Second), control.InstanceUp},
		"it restarts":               {heard(9 * time.Second), heard(9 * time.Second), control.InstanceUp},
		"it has stopped":            {heard(11 * time.Second), heard(10 * time.Second), control.InstanceDown},
		"a broker has just started": {heard(time.Hour), never(time.Second), control.InstanceDown},
		"it never started":          {never(time.Minute), never(time.Minute), control.InstanceDown},
		"all brokers have started":  {never(time.Second), never(time.Second), control.InstanceUnknown},
	} {
		reportOf := func(in brokerapi.Instance) report {
			return report{received: now, Instances: []brokerapi.Instance{in}}
		}
		got := instanceStatuses(fleet{"b1": reportOf(c.b1), "b2": reportOf(c.b2)}, now)
		if len(got) != 1 || got[0].State != c.want {
			t.Errorf("%s: got %+v, want one that is %s", name, got, c.want)
		}
	}
}

func TestDeadInstanceIsAWarning(t *testing.T) {
	withRig(t, 3, control.Log{Replicas: 3}, func(r *rig) {
		r.instances = []brokerapi.Instance{
			{URL: "https://cp1", Responded: true, Silence: new(time.Second)},
			{URL: "https://cp2", Responded: true, Silence: new(time.Minute)},
		}
		r.beat()
		s := r.Status(r.ctx)
		if len(s.Instances) != 2 || !s.Instances[1].LastSeen.Equal(time.Now().Add(-time.Minute)) {
			r.t.Errorf("the instances are %+v", s.Instances)
		}
		if s.Verdict != control.Healthy || len(s.Warnings) != 1 || !strings.Contains(s.Warnings[0].Reason, "https://cp2") {
			r.t.Errorf("the cluster is %s, with the warnings %+v", s.Verdict, s.Warnings)
		}
	})
}
