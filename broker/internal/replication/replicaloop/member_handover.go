// SPDX-License-Identifier: Apache-2.0

package replicaloop

import (
	"time"

	"margay.dev/wire/control"
)

const (
	// maxHold bounds how long requests wait while a successor catches up, unless batches are in transit
	// to it. The leader then resumes, and tries again after holdPause.
	maxHold   = time.Second
	holdPause = 2 * time.Second
	// maxReplay is the size of the newest segment above which a leader starts another before it
	// hands over. The successor replays that segment before it serves.
	maxReplay = 1 << 20

	// minSlowTenure is how long a leader with slow links stays. It may have won because no other could.
	minSlowTenure = 5 * time.Second
)

// handover is a leader's progress in passing its shard to a successor. Safety does not depend on it,
// since an ordinary election follows. It ensures that no request has an unknown outcome, that weakly
// acknowledged records survive, and that the successor can win.
type handover struct {
	done    bool      // the successor and a majority have the whole log
	holding bool      // new requests stay in the inbox
	until   time.Time // when the hold ends, or the pause that follows it
}

// handOver stops taking requests if there is a successor. It is done once that replica and a
// majority have flushed the whole log.
func (m *member) handOver(now int64, clock time.Time) {
	t := &m.tenure
	confirmed, inSync := m.core.Confirmed(m.successor)
	due := !clock.Before(t.handover.until)
	switch {
	case !inSync: // requests must not wait for a successor that is far behind
		t.handover.holding = false
	case due && m.takesRequests():
		t.handover.holding = true
		t.handover.until = clock.Add(maxHold)
		m.shard.PrepareHandover(now, maxReplay)
		m.append(now)
		m.deliver()
		m.wake.Signal()
	case !t.handover.holding:
	case min(confirmed, m.core.Mark()) == m.coreLog.State().End.Length:
		t.handover.done = true
	case due && m.entry.InTransit(m.successor): // being in sync, it needs only a few seconds
		t.handover.until = clock.Add(maxHold)
	case due:
		t.handover.holding = false
		t.handover.until = clock.Add(holdPause)
	}
}

// yieldToFasterLinks holds new requests while the broker's links are slow. It returns true once the leader
// must resign.
//
// A [handover] would wait for the whole backlog, which may take minutes. This waits for it only if the
// log allows weak acks. Otherwise clients send those batches again, to the next leader.
func (m *member) yieldToFasterLinks(clock time.Time) bool {
	t, c, replicas := &m.tenure, m.cluster, m.tenure.lease.Replicas()
	if !c.SlowLinks() || clock.Sub(t.since) < minSlowTenure || !c.OthersCanLead(replicas) {
		t.yielding = time.Time{}
		return false
	}
	if t.yielding.IsZero() {
		t.yielding = clock
		m.requestFlush() // the followers of a lazy log flush only if the leader has
	}
	switch mark := m.core.Mark(); {
	case mark >= m.coreLog.State().End.Length:
	case m.settings.MinAck != control.AckQuorum || mark < m.shard.View().Mark: // it may hold the only copy of acknowledged records
		return false
	case clock.Sub(t.yielding) < maxHold: // spares clients an unknown outcome
		return false
	}
	c.DiscardAppends(m.ref) // the Release message would queue behind the appends
	return true
}
