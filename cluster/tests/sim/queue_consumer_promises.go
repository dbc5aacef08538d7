// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"margay.dev/client/simulate"
	"margay.dev/wire/batch"
)

// This file checks what the Go consumer promises to its application and its brokers. It judges by the frames and by
// the application's calls, and asks the core only which settlements are unsent.

const (
	// longestHoldUp is how long a silent broker may keep a free handler from the job of another.
	longestHoldUp = contestAckWait / 3
	// shortestHoldUp is how long a broker may take before a worker counts it as late.
	shortestHoldUp = 250 * time.Millisecond
	// longestUnwanted is how long a job on demand stays started after its loop has stopped waiting for it.
	longestUnwanted = 400 * time.Millisecond
	// redeliveryGrace is how long after a join a handler may still take over the redelivery of its job.
	redeliveryGrace = time.Second
)

// checkPull checks that the application may receive a job now.
func (x *currentClient) checkPull(h *heldJob) error {
	s := h.session
	switch {
	case h.damaged:
		return fmt.Errorf("%s receives a damaged record: %s", x.name, h.job)
	case h.recalled:
		return fmt.Errorf("%s receives a job that a notice has recalled: %s", x.name, h.job)
	case h.offered && x.declining:
		return fmt.Errorf("%s does not decline the suspect %s", x.name, h.job)
	case h.HandOut < s.started:
		return fmt.Errorf("%s receives delivery %d of shard %d after delivery %d: %s", x.name, h.HandOut, s.d.shardID, s.started, h.job)
	case x.maxSettling > 0 && len(x.unconfirmed) >= x.maxSettling:
		return fmt.Errorf("%s receives a job with %d unconfirmed settlements", x.name, len(x.unconfirmed))
	}
	s.started = h.HandOut
	return errors.Join(x.checkNeighbours(h), x.checkHoldUp(h))
}

// checkNeighbours checks a received job against those in progress.
func (x *currentClient) checkNeighbours(h *heldJob) error {
	for _, other := range x.held() {
		// A worker need not wait for a handler whose claim may have ended.
		mayHaveEnded := other.continued || x.c.d.now()-other.sentAt >= contestAckWait.Microseconds()
		if (h.offered || other.offered) && !mayHaveEnded {
			return fmt.Errorf("Q2 %s does not run a suspect alone: it starts %s\nwhile it runs %s", x.name, h.job, other.job)
		}
		if other.job == h.job {
			h.twin, other.twin = true, true
		}
	}
	return nil
}

// checkTakeOver checks that each handler which has only lost its lane has taken over the redelivery in a frame.
func (x *currentClient) checkTakeOver(f *jobFrame) error {
	s := f.jobs[0].session
	switch l := s.lane; {
	case !x.adopts(), f.jobs[0].damaged:
		return nil
	case l.cutUntil > 0, l.core.Leaving(), !l.core.Serves(f.Shard): // the new claims may have ended
		return nil
	}
	for _, h := range x.running {
		if !h.twin && h.session != s && slices.ContainsFunc(f.jobs, h.isSameWork) {
			return fmt.Errorf("%s does not give a running handler the redelivery of %s", x.name, h.job)
		}
	}
	return nil
}

// checkHoldUp checks that a received job has not waited long for another broker.
func (x *currentClient) checkHoldUp(h *heldJob) error {
	l := h.session.lane
	// With more shards, the delays of several silent brokers add up. A limit of settlements waits for all brokers.
	if len(x.c.drivers) != 2 || l.unanswered > 0 || x.maxSettling > 0 {
		return nil
	}
	if idle := x.w.now - max(x.lastChange, x.frozenUntil, l.lastChange); idle > longestHoldUp {
		return fmt.Errorf("%s lets another broker keep a free handler for %s from %s", x.name, idle, h.job)
	}
	return nil
}

// jobView is what an application can learn about a job.
type jobView struct {
	offset, generation           uint64
	attempt                      int
	expires                      int64 // us, or 0 for never
	afterFork                    bool
	suspect, onDemand, throttled bool
	prefetched                   bool
}

// checkRecord compares what the application receives with what the broker has sent.
func (x *currentClient) checkRecord(h *heldJob, r *simulate.Record) error {
	c := h.claim
	got := jobView{
		offset: r.Offset, generation: r.Generation, attempt: r.Attempt, afterFork: r.AfterFork,
		suspect: c.Suspect(), onDemand: c.OnDemand(), throttled: c.Throttled(), prefetched: c.Prefetched(),
	}
	if at := c.Expires(x.w.wall()); !at.IsZero() {
		got.expires = at.UnixMicro()
	}
	want := jobView{
		offset: h.Offset, generation: h.generation(), attempt: int(h.Attempt), afterFork: h.generation() == forkGeneration, expires: h.Expires,
		suspect: h.offered, onDemand: h.OnDemand, throttled: h.throttled, prefetched: x.style == relay && h.Prefetched && !h.permitted,
	}
	if got != want || !bytes.Equal(r.Value, x.c.valueAt(h.Offset)) {
		return fmt.Errorf("%s receives %+v with the value %.8q instead of %+v", x.name, got, r.Value, want)
	}
	return nil
}

// checkRequest checks an extension that the worker writes.
func (x *currentClient) checkRequest(l *competitorLane, h *heldJob) error {
	if h.withdrawn {
		return fmt.Errorf("%s sends an extension that was withdrawn: %s", x.name, h.job)
	}
	if !h.OnDemand || h.offered || h.asked || x.style == relay {
		return nil
	}
	// The worker cannot have decided on the start before it had the job and a waiting reader.
	decided := max(h.arrivedStep, l.wantedAt)
	for _, finished := range x.unconfirmed {
		s := x.session(finished.session.d.shardID)
		switch {
		case finished.settledStep > decided, s == nil, s.lane.core == nil, s.lane.joinedStep >= decided:
		case s.lane == l && finished.op == 0 && !x.wasRefused:
			return fmt.Errorf("Q2 %s asks to start %s\nbefore it sends the settlement of %s", x.name, h.job, finished.job)
		case s.lane != l && x.w.now-h.touchedAt < shortestHoldUp:
			return fmt.Errorf("Q2 %s asks to start %s\nbefore another broker confirms the settlement of %s", x.name, h.job, finished.job)
		}
	}
	return nil
}

// checkDeadline checks that an extended claim seems to last no longer than it does at the broker.
func (x *currentClient) checkDeadline(h *heldJob) error {
	if x.jobOf(h.claim) == h && h.claim.Deadline().After(h.extendedUntil) && !h.extendedUntil.IsZero() {
		return fmt.Errorf("%s expects its claim to last %s too long: %s", x.name, h.claim.Deadline().Sub(h.extendedUntil), h.job)
	}
	return nil
}

// checkCancellation checks that a handler which learns of the loss of its claim has had the time to take over another.
func (x *currentClient) checkCancellation(h *heldJob) error {
	s := x.session(h.session.d.shardID)
	if !x.adopts() || h.twin || s == h.session || !slices.Contains(x.running, h) {
		return nil
	}
	if s == nil || x.w.now-s.lane.joinedAt < redeliveryGrace {
		return fmt.Errorf("%s cancels a handler whose job may be redelivered to it: %s", x.name, h.job)
	}
	return nil
}

// checkRefusal checks that a broker has a reason to refuse a settlement or an extension. The worker extends or
// releases its claims in time, and a slow link does not age them.
func (s *competitorSession) checkRefusal(h *heldJob) error {
	switch c := s.x.c; {
	case !c.sharded(): // only its workers extend claims
	case h.overslept, h.frozen, h.session != s, h.forgettable(), h.job.mayBeAbsent, s.x.ended, s.lane.core.Leaving():
	case h.settlements > 1: // an earlier one may have succeeded
	case len(c.d.w.faults) > 0 && (c.healedAt == 0 || h.assignedAt < c.healedAt): // a slow broker delays the next extension
	default:
		return fmt.Errorf("Q1 %s has lost a claim without a fault: %s", s.x.name, h.job)
	}
	return nil
}

// longReason has invalid UTF-8, and a character across the limit of a reason.
var longReason = "\xff" + strings.Repeat("é", batch.MaxGroupReason)

// checkReason checks the reason that a worker has sent for [longReason].
func checkReason(sent string) error {
	if !utf8.ValidString(sent) || len(sent) > batch.MaxGroupReason || len(sent) <= batch.MaxGroupReason-utf8.UTFMax {
		return fmt.Errorf("a long reason is sent as %q", sent)
	}
	return nil
}

// checkResults checks the settlements that have a result, and forgets them.
func (x *currentClient) checkResults() (err error) {
	x.unconfirmed = slices.DeleteFunc(x.unconfirmed, func(h *heldJob) bool {
		flight, index := h.claim.Settlement()
		if flight.Ended() && flight.Result(index) == nil && !h.accepted {
			err = fmt.Errorf("Q1 %s reports the success of a settlement that no broker has accepted: %s", x.name, h.job)
		}
		return flight.Ended()
	})
	return err
}

// checkFailed checks that a consumer which has failed and lost its lanes leaves no caller waiting.
func (x *currentClient) checkFailed() error {
	if len(x.unconfirmed)+len(x.extending) > 0 {
		return fmt.Errorf("%s has ended, but %d settlements and %d extensions have no result", x.name, len(x.unconfirmed), len(x.extending))
	}
	return nil
}

// checkCredit checks the credit that a worker has sent (Q5).
func (x *competitor) checkCredit() error {
	if !x.c.lanes.clustered || x.parted { // the credit of a shard that moves counts twice until both lanes have written
		return nil
	}
	granted := 0
	for _, l := range x.lanes {
		granted += l.granted
	}
	if granted > x.credit+len(x.lanes)*x.handlers {
		return fmt.Errorf("Q5 %s grants %d brokers credit for %d jobs", &x.competitorKind, len(x.lanes), granted)
	}
	return nil
}

// buffered returns the jobs that the core certainly holds. An unsent settlement may have released the others.
func (x *currentClient) buffered() []*heldJob {
	unsent := x.unsentShards()
	return slices.DeleteFunc(slices.Clone(x.waiting), func(h *heldJob) bool {
		return h.offered || h.damaged || h.session.lane.core.Leaving() || slices.Contains(unsent, h.session.d.shardID)
	})
}

// checkBytes checks the byte limit that a lane has just written.
func (x *currentClient) checkBytes(l *competitorLane) error {
	if x.c.lanes.valueSize == 0 || l.core.Leaving() {
		return nil
	}
	total, lanes := l.bytes.granted-l.bytes.received, 0
	for _, h := range x.buffered() {
		if h.session.lane == l {
			total += int64(x.c.lanes.valueSize)
		}
	}
	for _, other := range x.lanes {
		if other.core != nil {
			lanes++
		}
	}
	if total > x.bytes/int64(lanes)+l.bytes.largest {
		return fmt.Errorf("%s has a buffer of %d bytes, and holds or permits %d on one of %d lanes", x.name, x.bytes, total, lanes)
	}
	return nil
}

// checkBuffer checks what a worker holds between two of its steps.
func (x *currentClient) checkBuffer() error {
	if x.ended || x.closing || x.w.now <= x.frozenUntil {
		return nil
	}
	if out := len(x.running) + len(x.relayed); x.core.Out() != out {
		return fmt.Errorf("%s has %d jobs in progress, and counts %d", x.name, out, x.core.Out())
	}
	buffered := x.buffered()
	unread := x.readers == 0 && len(x.running) > 0 && x.w.now-x.pulledAt > longestUnwanted
	for _, h := range buffered {
		if age := x.w.now - h.touchedAt; age > contestAckWait*7/8 {
			return fmt.Errorf("%s lets a claim age for %s in its buffer: %s", x.name, age, h.job)
		}
		if h.OnDemand && h.asked && unread {
			return fmt.Errorf("Q2 %s keeps a start that no reader waits for: %s", x.name, h.job)
		}
	}
	return errors.Join(x.checkThrottled(buffered), x.checkShards())
}

// checkThrottled checks that a worker holds no job of a throttled group that it cannot start (Q26).
func (x *currentClient) checkThrottled(buffered []*heldJob) error {
	if x.groups[0].throttle == nil {
		return nil
	}
	// A worker need not count a job whose claim may have ended.
	held := slices.DeleteFunc(x.held(), func(h *heldJob) bool { return h.overslept || h.frozen || h.forgettable() })
	if len(held)+len(buffered) > x.handlers {
		return fmt.Errorf("Q26 %s holds %d throttled jobs, and buffers %d more", &x.competitorKind, len(held), len(buffered))
	}
	return nil
}

// checkShards checks what the core reports about its shards, by which the client decides to join them.
func (x *currentClient) checkShards() error {
	for _, shard := range x.shards {
		s := x.session(shard.ID())
		served := s != nil && s.lane.core != nil
		switch {
		case shard.HasLane() != served:
		case !served:
			continue
		case shard.WasJoined() && shard.Claims().Generation == s.generation && slices.Contains(s.lane.core.Shards(), shard):
			continue
		}
		return fmt.Errorf("%s is wrong about the lane of shard %d", x.name, shard.ID())
	}
	return nil
}
