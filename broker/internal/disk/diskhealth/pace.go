// SPDX-License-Identifier: Apache-2.0

package diskhealth

import (
	"fmt"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

const (
	// ReviewInterval is how often [Pace.Review] must be called.
	ReviewInterval = 100 * time.Millisecond
	// MaxDelay caps a broker's delay. One hung file on a peer thus keeps a blocked leader in place for
	// at most slowerBy times as long.
	MaxDelay = HungAfter
	// SlowReason explains [Monitor.Slow] to an operator.
	SlowReason = "the disk stalls while those of other brokers do not"

	stallAfter = time.Second
	slowerBy   = 4

	// delayHalfLife is how fast a broker's delay falls after a wait has ended.
	delayHalfLife = 5 * time.Second
	// forgiveness is how many seconds without a stall cancel one second of stalls.
	forgiveness = 10

	// A broker stays slow for minSlowTime after its last stall. Each further stall doubles that, so the
	// lead does not return between two of them.
	minSlowTime = 10 * time.Second
	maxSlowTime = 2 * time.Minute
	// probation is how long after it was last slow one stall makes a broker slow again. It keeps testing
	// its disk meanwhile, because it may have no other work.
	probation = 5 * time.Minute

	askedTestReviews = 3  // least reviews between two disk tests that peers ask for
	ownTestReviews   = 10 // reviews between two disk tests during probation
)

// PeerDisk is what a peer has reported about its disk.
type PeerDisk struct {
	Known bool // the peer has just reported its delay
	Delay time.Duration
	Unfit bool // the peer should lead only if no other broker can
}

// Hangs reports whether one of the peer's shards is blocked on its disk.
func (p PeerDisk) Hangs() bool { return p.Known && p.Delay >= MaxDelay }

// keepsUp reports whether the peer's disk is known to be much faster than one that took the given time.
func (p PeerDisk) keepsUp(took time.Duration) bool { return p.Known && p.Delay*slowerBy <= took }

// Cluster is what a review needs to know about the broker's place in its cluster.
type Cluster interface {
	// Leads returns a shard's replica set if the replicas have this process as their elected leader,
	// and otherwise nil. serving means that the leader's opening has committed.
	Leads(control.ShardRef) (set *brokerapi.Replication, serving bool)
	// PeerDisks returns the disk of each other registered broker, by name.
	PeerDisks() map[string]PeerDisk
}

// Pace finds a leader that keeps its commits waiting, if a majority without it would not. It runs on
// the cluster's review, because the leader's turn may be blocked.
//
//  1. Each broker sends its delay in pongs: its longest recent wait, from the [Watch] of any shard.
//  2. A broker whose leader waits asks its peers to test their disks. They may be idle only because
//     that leader ships nothing.
//  3. A wait is a stall if it lasts stallAfter, and slowerBy times the delay of a majority of the
//     shard's members. If all disks are busy, nothing stalls, and an election would only add work.
//  4. Once its leaders have lost [HungAfter] to stalls, the broker is slow. It is then unfit, so
//     elections and the control plane avoid it, and each of its leaders that stalls resigns.
//
// Safety depends on none of this: a resignation ends no lease. A Pace is not safe for concurrent use.
type Pace struct {
	monitor *Monitor
	record  stallRecord
	reviews int           // number of reviews so far
	delay   time.Duration // longest recent wait
	hung    bool          // some shard has waited for HungAfter
	asking  bool          // peers should test their disks

	// The times are on [Monitor.uptime].
	reviewed   time.Duration // when the last review ran
	resumed    time.Duration // when the process last continued after a pause
	testBegan  time.Duration // zero unless a disk test is due or running
	testReview int           // value of reviews when the last test ended
}

// NewPace returns a Pace that judges the monitor's watches.
func (m *Monitor) NewPace() *Pace { return &Pace{monitor: m} }

// Delay returns the broker's longest recent wait, for pongs.
func (p *Pace) Delay() time.Duration { return p.delay }

// Hung reports whether some shard had waited for [HungAfter] at the last review.
func (p *Pace) Hung() bool { return p.hung }

// Asking reports whether pings should ask the peers to test their disks.
func (p *Pace) Asking() bool { return p.asking }

// Verdict is the result of a review.
type Verdict struct {
	Resign      []Stall // leaders that a majority could do without
	TestDisk    bool    // the caller must write to the disk, and then call [Pace.EndTest]
	SlowChanged bool    // [Monitor.Slow] has changed
}

// Stall is a leader's wait that a majority of its shard would not have had.
type Stall struct {
	Shard control.ShardRef
	Took  time.Duration
}

// Reason explains the leader's resignation.
func (s Stall) Reason() string {
	if s.Took >= HungAfter {
		return fmt.Sprintf("it has waited %v or more for its disk", HungAfter)
	}
	return "its disk stalls repeatedly"
}

// Review updates the broker's delay and decides whether it is slow.
func (p *Pace) Review(c Cluster) (v Verdict) {
	p.reviews++
	now := p.monitor.uptime()
	period := now - p.reviewed
	p.reviewed = now
	if period > stallAfter { // the whole process was paused, which says nothing about its disk
		p.resumed = now
		period = ReviewInterval
	}

	longest, stalls := p.reviewWaits(c, now)
	var stall time.Duration
	for _, s := range stalls {
		stall = max(stall, s.Took)
	}
	p.hung = longest >= HungAfter
	if p.testBegan != 0 {
		longest = max(longest, now-max(p.testBegan, p.resumed))
	}
	// A linear step of ln 2 per half-life approximates the decay.
	decayed := p.delay - p.delay/(delayHalfLife*10/7/ReviewInterval)
	p.delay = min(max(longest, decayed), MaxDelay)

	if now < p.record.probationUntil { // the broker may lead nothing, so any wait counts
		p.asking = p.asking || longest >= minWait
		if longest >= stallAfter && anyKeepsUp(c.PeerDisks(), longest) {
			stall = longest
		}
		v.TestDisk = p.beginTest(ownTestReviews)
	}
	p.record.observe(now, period, stall)
	slow := now < p.record.slowUntil
	v.SlowChanged = p.setSlow(slow)
	if slow { // one short stall costs less than an election
		v.Resign = stalls
	}
	return v
}

// reviewWaits returns the longest wait outside a recovery and the leaders that stall. It sets asking.
func (p *Pace) reviewWaits(c Cluster, now time.Duration) (longest time.Duration, stalls []Stall) {
	var peers map[string]PeerDisk
	p.asking = false
	for _, w := range p.monitor.waits() {
		took := min(w.took, now-p.resumed)
		if !w.recovering {
			longest = max(longest, took)
		}
		set, serving := c.Leads(w.ref)
		if set == nil {
			continue
		}
		p.asking = true
		if peers == nil {
			peers = c.PeerDisks()
		}
		if isStall(took, set, serving, peers) {
			stalls = append(stalls, Stall{w.ref, took})
		}
	}
	return longest, stalls
}

// isStall reports whether a majority of a set could do better than its leader, which has waited for
// the given time.
func isStall(took time.Duration, set *brokerapi.Replication, serving bool, peers map[string]PeerDisk) bool {
	// Thousands of elections may share the disk, so a leader has longer for its opening.
	if took < stallAfter || (took < HungAfter && !serving) {
		return false
	}
	better := 0
	for _, node := range set.Members {
		disk, isPeer := peers[node]
		switch {
		case !isPeer || !set.Counts(node): // includes this broker
		case took >= HungAfter && !disk.Known:
			// This member's disk is unknown. If it is down, an election needs the leader's own vote, which
			// waits for the same slow disk and takes longer than staying. So the member counts only once the
			// leader's disk hangs: that leader serves nothing, and the others may still reach the member.
			better++
		case disk.keepsUp(took) && (took >= HungAfter || !disk.Unfit):
			// Without the last condition, the lead would circle among brokers that stall in turn.
			better++
		}
	}
	return better >= set.Majority()
}

func anyKeepsUp(peers map[string]PeerDisk, took time.Duration) bool {
	for _, disk := range peers {
		if disk.keepsUp(took) {
			return true
		}
	}
	return false
}

func (p *Pace) setSlow(slow bool) (changed bool) {
	was := p.monitor.slow.Swap(slow)
	switch {
	case was == slow:
	case slow:
		p.monitor.cfg.Logger.Warn(SlowReason + "; other brokers take the lead")
	default:
		p.monitor.cfg.Logger.Info("the disk no longer stalls")
	}
	return was != slow
}

// BeginAskedTest handles a peer's request for a disk test. If it returns true, the caller must write
// to the disk, and then call [Pace.EndTest].
func (p *Pace) BeginAskedTest() bool { return p.beginTest(askedTestReviews) }

// beginTest starts timing a test, unless one is running or ended less than pause reviews ago.
func (p *Pace) beginTest(pause int) bool {
	if p.testBegan != 0 || p.reviews < p.testReview+pause {
		return false
	}
	p.testBegan = p.monitor.uptime()
	return true
}

// EndTest records that the disk test has ended.
func (p *Pace) EndTest() {
	p.testBegan = 0
	p.testReview = p.reviews
}

// stallRecord decides from a broker's stalls whether it is slow. Times are on [Monitor.uptime].
type stallRecord struct {
	lost           time.Duration // time spent in stalls, less what has been forgiven
	stalls         int           // number of stalls since the record was last clean
	lastStall      time.Duration // when a stall was last seen
	slowUntil      time.Duration
	probationUntil time.Duration
}

// observe records the longest stall in progress, or zero, at the end of a period.
func (r *stallRecord) observe(now, period, stall time.Duration) {
	if stall == 0 {
		r.lost = max(r.lost-period/forgiveness, 0)
		if r.lost == 0 && now >= r.probationUntil {
			r.stalls = 0
		}
		return
	}
	unseen := now - r.lastStall
	if unseen > stallAfter/2 { // otherwise the previous review saw the same stall
		r.stalls++
	}
	r.lost += min(stall, unseen) // shards that wait at the same time count once
	r.lastStall = now
	if r.lost >= HungAfter || now < r.probationUntil {
		r.lost = 0
		r.slowUntil = now + min(minSlowTime<<min(max(r.stalls-1, 0), 8), maxSlowTime)
		r.probationUntil = r.slowUntil + probation
	}
}
