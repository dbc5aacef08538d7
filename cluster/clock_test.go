// SPDX-License-Identifier: Apache-2.0

package cluster_test

import (
	"context"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

// The logs keep records for 100 s, and one broker's clock is two minutes off.
func TestOneWrongClockExpiresNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("starts processes several times")
	}
	for name, step := range map[string]time.Duration{"ahead": 2 * time.Minute, "behind": -2 * time.Minute} {
		t.Run(name, func(t *testing.T) {
			const life = 100 * time.Second
			c := cluster.Start(t, cluster.Config{})
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			defer cancel()
			age := new(control.Duration(life))
			c.Create(control.PresetStream, control.LogSpec{Name: "s", Shards: new(3), MaxAge: age})
			c.Create(control.PresetStream, control.LogSpec{Name: "single", Shards: new(3), Replicas: new(1), MaxAge: age})
			c.Create(control.PresetQueue, control.LogSpec{Name: "q", Shards: new(3), MaxAge: age})
			c.Create(control.PresetCache, control.LogSpec{Name: "c", Shards: new(3), TTL: age})
			logs := []string{"s", "single", "q", "c"}
			for _, log := range logs {
				c.Await(log, local.Online)
			}
			conn, began := c.Connect(), time.Now()
			write := func(when string) {
				t.Helper()
				for _, log := range logs {
					for key := range byte(12) {
						if _, err := conn.Publisher(log).Publish(ctx, client.Record{Key: []byte{'a' + key}, Value: []byte("v")}); err != nil {
							t.Fatalf("%s: publish to %s: %v", when, log, err)
						}
					}
					shards, err := conn.Offsets(ctx, log)
					if err != nil {
						t.Fatalf("%s: offsets of %s: %v", when, log, err)
					}
					for _, s := range shards {
						stamped := s.AppendTime.After(began.Add(-5*time.Second)) && time.Until(s.AppendTime) < 5*time.Second
						if (s.Latest > 0 && !stamped) || (s.Earliest > 0 && time.Since(began) < life) {
							t.Fatalf("%s: %s has %+v", when, log, s)
						}
					}
				}
			}
			write("before the step")
			wrong := c.Leader("s", 0)
			c.Kill("cp1")
			c.SetClock(step, wrong)
			write("without the control plane")
			c.Start("cp1")
			for _, log := range []string{"s", "q", "c"} {
				c.Await(log, local.LedWithout(wrong))
			}
			write("after the handover")
			c.Kill(wrong)
			c.Start(wrong)
			c.Await("single", local.Online)
			write("after a restart")
			c.SetClock(0, wrong)
			write("after the correction")
		})
	}
}
