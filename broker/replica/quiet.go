// SPDX-License-Identifier: Apache-2.0

package replica

import "slices"

// Quiet decides which acks and flushes need a turn of their leader. A batch causes one ack of each follower and
// one flush, but only one of those commits it. The others can wait for a later turn:
//
//  1. An ack or the end of a flush needs a turn if it raises the mark, together with those before it.
//  2. The end of a flush also needs one if it has fallen short, or if requests wait for it.
//  3. Everything needs one unless the leader only waits for commits; see [Core.onlyAwaitsCommits].
//
// A turn that is wrongly skipped stalls a commit, but cannot commit anything early: only the [Core] counts acks.
// An ack waits for at most maxLag, when the leader checks that follower anyway.
//
// The zero value asks for a turn for everything. It is not safe for concurrent use.
type Quiet struct {
	active     bool
	generation uint64
	majority   int
	followers  []quietFollower

	mark, flushed, length uint64 // of the leader's log
	requestsWait          bool   // the leader has work that it cannot begin until its flush ends
}

type quietFollower struct {
	session   Session
	round     uint32
	confirmed uint64 // includes the acks that wait
}

// Begin takes the state of a core after a turn. requestsWait reports whether the leader has further work that
// waits for its flush.
func (q *Quiet) Begin(c *Core, requestsWait bool) {
	if !c.onlyAwaitsCommits() {
		q.End()
		return
	}
	l := &c.leader
	*q = Quiet{
		active: true, generation: c.generation, majority: c.assigned.Replication.Majority(), followers: q.followers[:0],
		mark: c.mark, flushed: l.log.Flushed, length: l.log.End.Length, requestsWait: requestsWait,
	}
	for i := range l.followers {
		f := &l.followers[i]
		q.followers = append(q.followers, quietFollower{f.session, f.round, f.confirmed})
	}
}

// End must precede each turn, because the turn outdates the state.
func (q *Quiet) End() { q.active = false }

// onlyAwaitsCommits reports whether the replica leads, and an ack or a flush can do nothing but raise the mark.
func (c *Core) onlyAwaitsCommits() bool {
	l := &c.leader
	switch {
	case !c.Leading():
		return false
	case l.log.Lazy: // it commits what a majority has written
		return false
	case !l.adopted, c.assigned.Replication.Learner != "": // acks advance the change of the set
		return false
	}
	for i := range l.followers {
		switch f := &l.followers[i]; {
		case !f.inSync: // an ack may end its lag
			return false
		case f.next < l.log.End.Length, !f.announced: // an ack may open its window
			return false
		}
	}
	return true
}

// Receive notes a message that has been queued for the core, and reports whether it needs a turn.
func (q *Quiet) Receive(from Session, m *Message) (needsTurn bool) {
	if !q.active || m.Kind != Ack {
		return true
	}
	i := slices.IndexFunc(q.followers, func(f quietFollower) bool { return f.session == from && f.round == m.Round })
	if i < 0 || m.Generation != q.generation { // the core discards it
		return true
	}
	q.followers[i].confirmed = max(q.followers[i].confirmed, m.Position.Length)
	return q.raisesMark()
}

// FlushEnded notes the end of a flush of the leader's log, and reports whether it needs a turn. flushed is the
// durable length, or zero if the flush has failed.
func (q *Quiet) FlushEnded(flushed uint64) (needsTurn bool) {
	switch {
	case !q.active || q.requestsWait:
		return true
	case flushed < q.length: // the leader must resign, or flush again
		return true
	case q.flushed == q.length: // the turn has counted this flush, but may have left work for its end
		return true
	}
	q.flushed = q.length
	return q.raisesMark()
}

func (q *Quiet) raisesMark() bool {
	copies := 1 // the leader's
	for _, f := range q.followers {
		if f.confirmed > q.mark {
			copies++
		}
	}
	return q.flushed > q.mark && copies >= q.majority
}
