// SPDX-License-Identifier: Apache-2.0

package queue_test

import (
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// limitRunning gives the group a throttle, and each shard 20 jobs.
func (r *onDisk) limitRunning(slots uint32) {
	r.t.Helper()
	for n := range uint32(realShards) {
		settings := batch.DefaultGroupSettings()
		settings.Throttle = &batch.Throttle{Group: batch.ThrottleLimits{MaxRunning: slots}}
		r.command(n, group.Command{Op: group.Update, Group: r.id, Settings: &settings})
		r.pushJobs(n, 20)
	}
}

func (x *realLane) wantHeld(want int) {
	x.t.Helper()
	if got := len(x.poll()); got != want {
		x.t.Fatalf("the lane holds %d messages, want %d", got, want)
	}
}

// Q26
func TestThrottledShardsShareTheLanesCapacity(t *testing.T) {
	onHost(t, func(_ *testing.T, r *onDisk) {
		r.limitRunning(10)
		x := r.worker(1)
		x.wantHeld(1)
		x.lane.Flow(&wire.Flow{MaxInFlight: 256, Capacity: 7, HasCapacity: true})
		x.wantHeld(7)
		x.lane.Flow(&wire.Flow{MaxInFlight: 256})
		x.settle(wire.SettleAck, x.poll()[0])
		x.wantHeld(6)
	})
}

// Q25
func TestOnlyAConsumersOwnLeaveFreesItsSlots(t *testing.T) {
	onHost(t, func(_ *testing.T, r *onDisk) {
		r.limitRunning(5)
		leaving := r.worker(8)
		leaving.wantHeld(5)
		leaving.lane.Leave()
		<-leaving.over

		dismissed := r.worker(8)
		dismissed.wantHeld(5)
		dismissed.cancel(code.New(code.Unauthenticated, "the token has expired"))
		<-dismissed.over
		synctest.Wait()

		x := r.worker(8)
		x.wantHeld(0)
		time.Sleep(34 * time.Second)
		x.wantHeld(5)
	})
}

func TestMetricsOfAThrottledGroup(t *testing.T) {
	onHost(t, func(t *testing.T, r *onDisk) {
		r.limitRunning(5)
		r.worker(8).wantHeld(5)
		time.Sleep(time.Second)
		got := r.scrape()
		for name, want := range map[string]float64{"work": 5, "ready": 35, "throttled": realShards, "stalled_seconds": 0} {
			if v, ok := got["group_"+name+" workers t/n/orders"]; !ok || v != want {
				t.Errorf("%s is %v, want %v", name, v, want)
			}
		}
	})
}
