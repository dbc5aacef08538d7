// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"testing"
	"time"

	"margay.dev/wire/control"
)

// `margay broker` exits with an error if it has not stopped after 3 s.
func TestLeaderStopsInTimeWhileItsSuccessorsAreSilent(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetStream, control.LogSpec{Shards: new(6)})
		c, leader := x.Connect(), x.leader()
		p, s := c.Publisher("s"), must(c.Subscribe(t.Context(), "s"))(t)
		publish(t, p, keyRecord("k", "before"))
		for _, n := range x.nodes {
			if n != leader {
				b.Network.CutOff(n.host())
			}
		}
		began := time.Now()
		leader.Stop()
		if took := time.Since(began); took >= 3*time.Second {
			t.Errorf("the leader took %v to stop", took)
		}
		b.Network.Heal()
		publish(t, p, keyRecord("k", "after"))
		take(t, s, 2)
	})
}
