// SPDX-License-Identifier: Apache-2.0

package prefetch

import (
	"fmt"
	"testing"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// Q2
func TestMessageStartsOnlyAfterItsBrokersResponse(t *testing.T) {
	r := newRig(t, 1, 1)
	k := r.brokers[0]
	k.deliver(3, prefetched)
	r.wait()
	k.expect("start 1")
	r.EndWait()
	r.wait()
	k.respond()
	r.next(0, 1)
}

func TestMessageWhoseStartIsRefusedIsSkipped(t *testing.T) {
	r := newRig(t, 1, 2)
	k := r.brokers[0]
	k.deliver(2, prefetched)
	r.wait()
	k.expect("start 1-2")
	refusal := wire.Extended{Failed: []wire.ExtendFailed{{Index: 0, Code: code.NoLongerOwner}}}
	if err := k.Extended(CorrExtend+1, &refusal, r.now); err != nil {
		t.Fatal(err)
	}
	r.next(0, 2)
}

// Q2
func TestStartOnDemandNeedsAReaderAndFollowsTheAcks(t *testing.T) {
	const quick = settleWindow + 1
	r := newRig(t, 1, 1)
	k := r.brokers[0]
	k.deliver(quick, presumed)
	k.deliver(3, onDemand)
	for i := range uint64(settleWindow) { // these fill the window of settlements, and widen that of starts
		r.ack(r.next(0, i+1))
		k.expect(fmt.Sprint("ack ", i+1))
	}
	r.ack(r.next(0, quick))
	k.expect()
	r.wait()
	k.expect("ack 5", "start 6")
}

// Q2
func TestStartOnDemandWaitsForTheAcksOfOtherLanes(t *testing.T) {
	r := newRig(t, 2, 1)
	first, second := r.brokers[0], r.brokers[1]
	first.deliver(1, presumed)
	second.deliver(1, onDemand)
	r.ack(r.next(0, 1))
	r.wait()
	first.expect("ack 1")
	second.expect()
	first.respond()
	r.EndWait()
	r.wait()
	second.expect("start 1")
}

// Q2
func TestStartOnDemandIsReleasedIfItsReaderHasLeft(t *testing.T) {
	r := newRig(t, 1, 2)
	k := r.brokers[0]
	k.deliver(1, presumed)
	k.deliver(1, onDemand)
	r.next(0, 1)
	r.wait()
	k.expect("start 2")
	r.EndWait()
	k.respond()
	r.sleep(2 * minLateStart)
	k.expect("release 2")
}

func TestLateBrokerHoldsUpOnlyItsOwnMessages(t *testing.T) {
	r := newRig(t, 2, 1)
	r.brokers[0].deliver(1, prefetched)
	r.brokers[0].deliver(1, presumed)
	r.brokers[1].deliver(1, presumed)
	recheck := r.wait()
	if held := recheck.Sub(r.now); held <= 0 || held > time.Second {
		t.Fatalf("the reader looks again after %v", held)
	}
	r.now = recheck
	r.next(1, 1)
	r.wait()
}

func TestStartIsRepeatedWhileItsResponseWaitsBehindMessages(t *testing.T) {
	r := newRig(t, 1, 1)
	k := r.brokers[0]
	k.deliver(1, onDemand)
	r.wait()
	k.expect("start 1")
	for range 4 {
		r.sleep(testAckWait / 3)
		k.Progressed(r.now)
		k.expect("start 1")
	}
	k.respond()
	r.next(0, 1)
}

// Q2
func TestSuspectRunsAlone(t *testing.T) {
	r := newRig(t, 2, 4)
	first, second := r.brokers[0], r.brokers[1]
	first.deliver(2, presumed)
	running := r.next(0, 1)
	second.deliver(1, offered)
	first.expect("release 2")
	first.respond()
	r.sleep(0)
	second.expect()

	r.ack(running)
	first.expect("ack 1")
	r.sleep(0)
	second.expect()
	first.respond()
	r.sleep(0)
	second.expect("start 1")
	second.respond()
	suspect := r.next(1, 1)

	r.sleep(time.Second)
	first.deliver(1, presumed)
	first.expect("release 3")
	if !suspect.Suspect() || first.flow.MaxInFlight != 0 {
		t.Errorf("suspect %t, and another broker has a credit of %d", suspect.Suspect(), first.flow.MaxInFlight)
	}
	first.respond()
	r.ack(suspect)
	second.expect("ack 1")
	second.respond()
	r.sleep(0)
	first.deliver(1, presumed)
	r.next(0, 4)
}

// Q2
func TestAcceptanceOfASuspectIsRepeatedOnASlowLink(t *testing.T) {
	r := newRig(t, 1, 1)
	k := r.brokers[0]
	k.deliver(1, offered)
	r.sleep(0)
	k.expect("start 1")
	r.sleep(testAckWait * 2 / 3)
	k.Progressed(r.now)
	k.expect("start 1")
}

// Q2
func TestPanicNacksTheMessagesInProgress(t *testing.T) {
	r := newRig(t, 1, 2)
	k := r.brokers[0]
	k.deliver(3, presumed)
	r.next(0, 1)
	r.next(0, 2).Panicked = true
	r.NackPanicked(true)
	r.Drain()
	k.expect("nack 1-2", "release 3")
}

func TestUnreadMessagesAreReleasedBeforeTheirClaimsExpire(t *testing.T) {
	r := newRig(t, 1, 1)
	k := r.brokers[0]
	k.deliver(3, presumed)
	r.sleep(testAckWait - time.Second)
	k.expect("release 1-3")
	if k.flow.MaxInFlight != 0 {
		t.Errorf("an application that does not read has a credit of %d", k.flow.MaxInFlight)
	}
	r.wait()
	k.expect()
	if free := int64(k.flow.ByteLimit) - k.bytes.received; k.flow.MaxInFlight == 0 || free != 1 {
		t.Errorf("a slow application has a credit of %d messages and %d bytes", k.flow.MaxInFlight, free)
	}
}

func TestLanesShareTheStartWindow(t *testing.T) {
	for handlers, want := range map[int]string{1: "[1 1 1]", 8: "[3 3 2]", 1000: "[86 85 85]"} {
		var windows []uint32
		for _, k := range newRig(t, 3, handlers).brokers {
			windows = append(windows, k.flow.StartWindow)
		}
		if got := fmt.Sprint(windows); got != want {
			t.Errorf("%d handlers: the brokers' windows are %s, want %s", handlers, got, want)
		}
	}
}

func TestStartWindowOpensForQuickJobsAndClosesInAPause(t *testing.T) {
	r := newRig(t, 1, 1)
	k := r.brokers[0]
	k.deliver(1, presumed)
	k.deliver(255, prefetched)
	done, trips := 0, 0
	for ; ; trips++ {
		for c := r.pull(); c != nil; c = r.pull() {
			r.ack(c)
			done++
		}
		if done == 256 {
			break
		}
		r.wait()
		k.read()
		k.respond()
		r.EndWait()
	}
	k.read()
	if trips > 2 || k.flow.StartWindow != 256 {
		t.Errorf("the jobs took %d round trips, and left a window of %d", trips, k.flow.StartWindow)
	}
	r.sleep(10 * time.Second)
	k.read()
	if k.flow.StartWindow != 1 {
		t.Errorf("the window is %d after a pause", k.flow.StartWindow)
	}
}

func TestSlowJobsAreNotStartedAhead(t *testing.T) {
	r := newRig(t, 1, 1)
	k := r.brokers[0]
	k.deliver(10, prefetched)
	r.wait()
	k.expect("start 1")
	for i := range uint64(5) {
		k.respond()
		r.EndWait()
		c := r.next(0, i+1)
		r.sleep(time.Second)
		k.expect()
		r.ack(c)
		r.wait()
		k.expect(fmt.Sprint("ack ", i+1), fmt.Sprint("start ", i+2))
	}
}
