// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"testing"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestDropOldestNeedsAFullMajority(t *testing.T) {
	for _, leaderFull := range []bool{false, true} {
		x := newTrio(t, func(l *control.Log) { l.SegmentBytes, l.OnFull = 4<<10, control.OnFullDropOldest })
		fill := func(m *member) {
			m.disk.SetCapacity(m.disk.Used() + 255<<10) // just inside the reserve
			m.Host().Report()
			x.run(2 * time.Second)
		}
		for range 200 {
			x.publish(x.a)
		}
		fill(x.b)
		x.want(x.acked(x.publish(x.a)) && x.shard(x.a).View().Start.Offset == 0, "one full disk affects the other copies")
		if leaderFull {
			fill(x.a)
		} else {
			fill(x.c)
		}
		x.wantError(x.publish(x.a), code.StorageFull)
		x.run(2 * time.Second)
		x.want(x.shard(x.a).View().Start.Offset > 0, "nothing was deleted")
		x.want(x.acked(x.publish(x.a)), "service does not resume")
		x.wantSameLogs()
	}
}
