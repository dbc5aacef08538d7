// SPDX-License-Identifier: Apache-2.0

package group

// A shard runs more jobs than it has slots if its limit was lowered or added, or if its stream has grown. A new leader
// must not take the limit for the number of jobs that it inherits then. It learns of that from the time at which the
// group was last updated:
//
//  1. Each change of the settings stores that time.
//  2. A leader with more claims than slots stores it again once a minute.
//  3. If the time is recent, a new leader counts every outstanding message as a running job.

const (
	// renewExcessEvery is the interval of step 2 (us).
	renewExcessEvery = 60_000_000
	// excessLasts is what step 3 calls recent (us). It covers that interval, the ack wait that may pass until the next
	// turn, the time for the jobs to stop, and a margin for the leaders' clocks.
	excessLasts = 300_000_000
)

// updateTime returns the time to store in a change. It differs from that of the creation, when no job ran.
func (g *Group) updateTime() int64 { return max(g.env.asOf, g.created+1) }

// updatedWithin reports whether the group was updated less than a span before a time (us).
func (s *state) updatedWithin(span, at int64) bool {
	return s.updated != s.created && at-s.updated < span
}

// mustRenewExcess reports whether step 2 is due for an active group at a time (us).
func (g *Group) mustRenewExcess(at int64) bool {
	if g.settings.Throttle == nil || g.suspended() {
		return false
	}
	slots := g.env.share.of(g.settings.Throttle.Group.MaxRunning)
	return slots > 0 && g.work.claims.byOffset.len() > slots && !g.updatedWithin(renewExcessEvery, at)
}

// renewExcess applies step 2.
func (g *Group) renewExcess() {
	if g.mustRenewExcess(g.env.asOf) {
		e := g.entry()
		e.Updated = g.updateTime()
		g.add(e)
	}
}
