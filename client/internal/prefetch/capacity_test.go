// SPDX-License-Identifier: Apache-2.0

package prefetch

import (
	"testing"

	"margay.dev/wire"
)

var throttled = wire.Messages{Throttled: true}

func (k *testBroker) expectCapacity(want uint32) {
	k.r.t.Helper()
	if !k.flow.HasCapacity || k.flow.Capacity != want {
		k.r.t.Fatalf("broker %d has the limits %+v, want a capacity of %d", k.id, k.flow, want)
	}
}

// Q26
func TestThrottledMessagesBeyondTheFreeHandlersAreReleased(t *testing.T) {
	r := newRig(t, 2, 3)
	first, second := r.brokers[0], r.brokers[1]
	first.deliver(2, throttled)
	second.read()
	second.expectCapacity(1)
	second.deliver(3, throttled)
	second.expect("release 2-3")
	second.expectCapacity(0)
	job := r.next(0, 1)
	r.next(0, 2)
	r.next(1, 1)
	r.wait()
	r.EndWait()

	r.ack(job)
	first.expect("ack 1")
	first.expectCapacity(2)
	second.read()
	second.expectCapacity(2)
}

func TestWaitingReaderRaisesTheCapacity(t *testing.T) {
	r := newRig(t, 1, 1)
	k := r.brokers[0]
	k.deliver(1, throttled)
	r.next(0, 1)
	r.wait()
	k.read()
	k.expectCapacity(2)
}

func TestCapacityEndsWithTheThrottle(t *testing.T) {
	r := newRig(t, 1, 1)
	k := r.brokers[0]
	k.deliver(1, throttled)
	k.read()
	k.expectCapacity(0)
	k.deliver(5, presumed)
	if k.expect(); k.flow.HasCapacity {
		t.Errorf("a later throttle would find a capacity of %d", k.flow.Capacity)
	}
}
