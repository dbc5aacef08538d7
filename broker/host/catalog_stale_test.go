// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"testing"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestLeaderWithAStaleCatalogDeletesNothing(t *testing.T) {
	for _, keep := range []string{control.KeepAll, control.KeepUnsettled} {
		x := newTrio(t, func(l *control.Log) { l.Keep, l.MaxAge = keep, 10*time.Second })
		x.want(x.acked(x.publish(x.a)), "publish")
		setMaxAge := func(d time.Duration) {
			x.catalog.Logs = []control.Log{x.catalog.Logs[0]}
			x.catalog.Logs[0].MaxAge = d
			x.catalog.Version++
		}
		x.a.staleCatalog = true
		setMaxAge(time.Hour)
		x.run(30 * time.Second)
		x.want(x.shard(x.a).View().Start.Offset == 0, "keep %s: the record was deleted by a limit that no longer applies", keep)

		x.a.staleCatalog = false
		setMaxAge(10 * time.Second)
		x.run(30 * time.Second)
		x.want(x.shard(x.a).View().Start.Offset == 1, "keep %s: retention did not resume", keep)
	}
}

// The brokers cannot tell an outage of the control plane from a partition that hides a raised limit.
func TestBrokersCutOffTogetherDeleteOnlyIfSpaceRunsLow(t *testing.T) {
	for _, keep := range []string{control.KeepAll, control.KeepUnsettled} {
		for _, end := range []string{"contact", "the leader's space is halved", "a follower is full"} {
			x := newTrio(t, func(l *control.Log) { l.Keep, l.MaxAge = keep, 10*time.Second })
			setFree := func(m *member, n int64) {
				m.disk.SetCapacity(m.disk.Used() + n)
				m.Host().Report()
			}
			setFree(x.a, 100<<20)
			x.a.outOfContact = true
			x.want(x.acked(x.publish(x.a)), "publish")
			x.run(15 * time.Second)
			setFree(x.a, 60<<20)
			x.run(15 * time.Second)
			x.want(x.shard(x.a).View().Start.Offset == 0, "keep %s: the record was deleted by an unconfirmed limit", keep)

			switch end {
			case "contact":
				x.a.outOfContact = false
			case "a follower is full":
				setFree(x.b, 255<<10)
			default:
				setFree(x.a, 40<<20)
			}
			x.run(15 * time.Second)
			x.want(x.shard(x.a).View().Start.Offset == 1, "keep %s, %s: retention did not resume", keep, end)
		}
	}
}

func TestLeaderWithAStaleCatalogDoesNotDropOldest(t *testing.T) {
	x := newTrio(t, func(l *control.Log) { l.SegmentBytes, l.OnFull = 4<<10, control.OnFullDropOldest })
	for range 200 {
		x.publish(x.a)
	}
	x.a.staleCatalog = true
	x.catalog.Logs = []control.Log{x.catalog.Logs[0]}
	x.catalog.Logs[0].OnFull = control.OnFullRefuse
	x.catalog.Version++
	x.run(2 * time.Second)
	for _, m := range []*member{x.b, x.c} {
		m.disk.SetCapacity(m.disk.Used() + 255<<10) // just inside the reserve
		m.Host().Report()
	}
	x.run(2 * time.Second)
	x.wantError(x.publish(x.a), code.StorageFull)
	x.run(2 * time.Second)
	x.want(x.shard(x.a).View().Start.Offset == 0, "records were deleted by a policy that no longer applies")
}
