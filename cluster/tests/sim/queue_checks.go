// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/shard"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// This file compares what a queue reports with its [queueModel].

// queueListing is what users can learn about a queue at one moment.
type queueListing struct {
	now       int64
	end       int
	held      []bool // by offset: a subscription from the earliest offset yields the message
	relocated int
	unmatched int
	dropped   int
	purgeable int  // the messages that a purge would report
	counted   bool // unmatched and purgeable are not marked as estimates
	groups    map[string]*groupListing
}

// groupListing is a group's part of a [queueListing].
type groupListing struct {
	info     group.Info
	messages map[int]group.MessageState // as `queue peek` and `deadletter list` show them
}

var listedStates = group.StatesOf(group.StateReady, group.StateDelayed, group.StateInFlight, group.StateDead)

// list returns a listing. It loads no group, so the counts are those that a queue has without consumers.
func (d *queueDriver) list() *queueListing {
	for {
		d.awaitLeader()
		if !d.indexed { // a trim before offset 0 deletes nothing, but is refused until then
			d.indexed = d.post(func(to any) shard.Event { return &shard.Trim{To: to} }).Err == nil
		}
		var l *queueListing
		look := func(v *group.View) { l = d.look(v) }
		if d.indexed && d.post(func(to any) shard.Event { return &shard.Inspect{Look: look, To: to} }).Err == nil {
			return l
		}
		d.backOff()
	}
}

// look runs on the shard's loop.
func (d *queueDriver) look(v *group.View) *queueListing {
	log := d.shard.View()
	l := &queueListing{now: v.Now(), end: int(log.NextOffset), unmatched: int(v.Unmatched()), groups: map[string]*groupListing{}}
	l.dropped, l.purgeable, l.counted = int(v.Dropped()), int(v.CountBelow(log.NextOffset)), v.Countable(log.NextOffset)
	d.w.debugf("the log holds %d up to %d, from batch %d; its horizon is %d", log.Start.Offset, log.NextOffset, log.Start.Sequence, log.Horizon)
	l.held = make([]bool, l.end)
	for o := range log.NextOffset {
		l.held[o] = o >= log.Start.Offset || v.Place(o) != 0
		if l.held[o] && o < log.Start.Offset {
			l.relocated++
		}
	}
	for _, info := range v.Infos("", group.MaxGroups, false) {
		x := &groupListing{info: info, messages: map[int]group.MessageState{}}
		selects := v.Selector(info.Name)
		standings, _, _ := v.Standings(info.Name, 0, listedStates, l.end)
		for _, s := range standings {
			// Until the router has reached a message, the broker's Browse drops it if it is gone or another group's.
			unrouted := s.State == group.StateReady && !s.Parked && selects != nil
			if !unrouted || (l.held[s.Offset] && selects(s.Offset, d.keyOf(s.Offset))) {
				x.messages[int(s.Offset)] = s.MessageState
			}
		}
		l.groups[info.Name] = x
	}
	return l
}

func (d *queueDriver) keyOf(offset uint64) []byte {
	if int(offset) >= d.model.end() || d.model.messages[offset].key == "" {
		return nil
	}
	return []byte(d.model.messages[offset].key)
}

// showsSettlement reports whether a message that was claimed has been settled since, other than by a release.
func (x *groupListing) showsSettlement(g *modelGroup, offset int) bool {
	m, listed := x.messages[offset]
	return !listed || m.State != group.StateReady || m.Attempts != g.entries[offset].attempts
}

var (
	standingNames = [...]string{foreign: "not selected", skipped: "skipped", outstanding: "outstanding", deadLetter: "dead", settled: "settled"}
	fateNames     = [...]string{fateKept: "kept", fateDoubtful: "not needed", fateCompacted: "deleted by compaction", fateTrimmed: "trimmed", fateDropped: "dropped"}
)

// describe returns the model's view of a message.
func (d *queueDriver) describe(g *modelGroup, offset int) string {
	m, e := &d.model.messages[offset], &g.entries[offset]
	return fmt.Sprintf("message %d with the key %q, which is %s and %s, claimed %t, after %d attempts",
		offset, m.key, fateNames[m.fate], standingNames[e.standing], e.claimed, e.attempts)
}

// check compares a listing with the model. It must follow each change that can make a doubtful message
// needed, because only a listing tells the model whether that message still exists.
func (d *queueDriver) check() {
	d.begin("check")
	d.compare(d.list())
}

func (d *queueDriver) compare(l *queueListing) {
	if l.end != d.model.end() {
		d.violate("S2 the log ends at %d, but %d messages were pushed", l.end, d.model.end())
	}
	d.checkHeld(l)
	for _, g := range d.model.groups {
		x := l.groups[g.name]
		if x == nil {
			d.violate("S9 %s is gone", g.name)
		}
		d.checkMessages(g, x, l.now)
		d.checkCounts(g, &x.info, l.now)
	}
	if len(l.groups) != len(d.model.groups) {
		d.violate("S9 the queue has %d groups instead of %d", len(l.groups), len(d.model.groups))
	}
	d.checkQueueCounts(l)
	if l.relocated > 0 {
		d.count("listings with relocated messages")
	}
}

// checkHeld checks that the queue has every message that is needed, and none that was deleted.
func (d *queueDriver) checkHeld(l *queueListing) {
	q := &d.model
	q.doubt()
	for o, held := range l.held {
		switch m := &q.messages[o]; {
		case m.fate == fateDropped: // a subscription may read it, but no group
		case held && !m.exists():
			d.violate("Q7 message %d with the key %q was %s, and is back", o, m.key, fateNames[m.fate])
		case held && q.needed(o):
			m.fate = fateKept
		case !held && m.fate == fateKept:
			d.violate("Q7 message %d with the key %q is needed, and was deleted", o, m.key)
		case !held && m.fate == fateDoubtful:
			d.w.debugf("compaction has deleted message %d", o)
			q.compacted(o)
		}
	}
}

func (d *queueDriver) checkMessages(g *modelGroup, x *groupListing, now int64) {
	for o := range g.entries {
		e := &g.entries[o]
		m, listed := x.messages[o]
		if listed != (e.standing == outstanding || e.standing == deadLetter) {
			d.violate("Q12 %s, listed %t: %s", g.name, listed, d.describe(g, o))
		}
		if !listed {
			continue
		}
		// A message that only its record delays is listed as ready, and Browse corrects that from the record.
		early := m.State == group.StateDelayed && e.due.most <= now
		if early || (m.State == group.StateDead) != e.isDead() || (m.State == group.StateInFlight) != e.claimed || m.Attempts != e.attempts {
			d.violate("Q2 %s lists %+v for %s", g.name, m, d.describe(g, o))
		}
	}
}

func (d *queueDriver) checkCounts(g *modelGroup, i *group.Info, now int64) {
	var claimed, dead, waiting, surelyDelayed, perhapsDelayed uint64
	for o := range g.entries {
		switch e := &g.entries[o]; {
		case e.claimed:
			claimed++
		case e.isDead():
			dead++
		case e.isWaiting():
			waiting++
			if e.due.least > now {
				surelyDelayed++
			}
			if e.due.most > now {
				perhapsDelayed++
			}
		}
	}
	wrong := i.InFlight != claimed || i.Dead != dead
	wrong = wrong || (!i.Unrouted && i.Ready+i.Delayed != waiting)
	wrong = wrong || (i.Exact && (i.Delayed < surelyDelayed || i.Delayed > perhapsDelayed))
	if wrong {
		d.violate("Q8 %s has %d claimed, %d dead and %d waiting messages, of which %d to %d are delayed, but reports %+v",
			g.name, claimed, dead, waiting, surelyDelayed, perhapsDelayed, *i)
	}
	t := &i.Totals
	got := modelTotals{t.Acked, t.Cancelled, t.Discarded, t.Dead, t.Redriven, t.Attempts, t.Lost}
	if g.selective {
		got.lost = min(got.lost, g.totals.lost)
	}
	if got != g.totals || t.Expired > 0 {
		d.violate("Q8 %s has the totals %+v, but reports %+v", g.name, g.totals, *t)
	}
}

// checkQueueCounts checks the counts of unmatched, dropped and purgeable messages.
func (d *queueDriver) checkQueueCounts(l *queueListing) {
	q := &d.model
	if l.dropped != q.dropped {
		d.violate("Q21 %d messages were dropped, but the queue reports %d", q.dropped, l.dropped)
	}
	if !l.counted {
		return
	}
	var needed, unmatched, undecided int
	for o := range q.messages {
		if q.messages[o].exists() && q.needed(o) {
			needed++
		}
		if must, may := q.unmatched(o); must {
			unmatched++
		} else if may {
			undecided++
		}
	}
	if l.unmatched < unmatched || l.unmatched > unmatched+undecided {
		d.violate("Q13 %d to %d messages are unmatched, but the queue reports %d", unmatched, unmatched+undecided, l.unmatched)
	}
	if want := needed + l.unmatched - unmatched; l.purgeable != want {
		d.violate("Q8 a purge would delete %d messages, but would report %d", want, l.purgeable)
	}
}

// audit waits until no count is marked as an estimate, and checks the calls.
func (d *queueDriver) audit() {
	d.begin("audit")
	for {
		l := d.list()
		d.compare(l)
		if l.exact() || d.scanMayPause(l) {
			break
		}
		if d.w.now > d.began+drainTime {
			d.violate("Q8 the counts are still estimates after %s", drainTime)
		}
		d.sleep(d.w.now - d.began + 10*time.Millisecond)
	}
	d.checkCalls()
}

func (l *queueListing) exact() bool {
	for _, x := range l.groups {
		if !x.info.Exact {
			return false
		}
	}
	return l.counted
}

// scanMayPause reports whether the comparison with a filter may wait until its group has consumed more.
func (d *queueDriver) scanMayPause(l *queueListing) bool {
	for _, x := range l.groups {
		if x.info.Unrouted && d.hasSmallLimits() {
			return true
		}
	}
	return false
}

var modelCallStates = map[batch.CallState]callState{
	batch.CallPending: callPending, batch.CallReplied: callReplied, batch.CallErrored: callErrored, batch.CallAcked: callAcked,
	batch.CallRejected: callRejected, batch.CallFailed: callFailed, batch.CallCancelled: callCancelled, batch.CallLost: callLost,
}

// checkCalls asks for the outcomes of some calls, or of all once the faults have stopped.
func (d *queueDriver) checkCalls() {
	for o := range d.model.messages {
		c := d.model.messages[o].call
		if c == nil || (!d.w.calm && !d.w.chance(4)) {
			continue
		}
		d.begin("get the outcome of %d", o)
		a := d.ask(func(to any) shard.Event { return &shard.AwaitCall{Offset: uint64(o), To: to} })
		if a.Err != nil && a.Err.Code == code.NotFound && c.trimmed {
			continue
		}
		if a.Err != nil {
			d.violate("Q17 call %d is %s, but has no outcome: %v", o, c.state, a.Err)
		}
		if modelCallStates[a.Outcome.State] != c.state {
			d.violate("Q16 call %d is %s, but is reported as %+v", o, c.state, *a.Outcome)
		}
		if a.Outcome.State.HasReply() && !d.proc.dead {
			if r, ok := d.proc.readReply(d.shard, a.Outcome); ok && (string(r.Value) != c.reply || r.ErrorType != c.errorType) {
				d.violate("Q16 call %d has the reply %q of the type %q, instead of %q of %q", o, r.Value, r.ErrorType, c.reply, c.errorType)
			}
		}
		d.count("outcomes " + string(c.state))
	}
}

const (
	// recordOverhead bounds what the log stores for a message in addition to its key and value.
	recordOverhead = 100
	// checkpointsPerSegment is the least size of a sealed segment, in checkpoints.
	checkpointsPerSegment = 16
	largestBatch          = 8 * largestValue
)

// checkDiskUse waits until the leader's files have at most twice the live bytes, plus two segments.
func (d *queueDriver) checkDiskUse() {
	d.begin("check the disk use")
	live := d.model.liveBytes(recordOverhead)
	for {
		if d.scanMayPause(d.list()) { // compaction keeps what is not routed
			return
		}
		log, _ := d.shard.LogState()
		segment := int(max(d.plan.SegmentBytes, checkpointsPerSegment*log.CheckpointBytes))
		used, newest := d.diskUse()
		// The newest segment is never compacted, and a batch may be larger than a segment.
		if used-newest <= 2*live+2*segment && newest <= segment+largestBatch {
			return
		}
		if d.w.now > d.began+drainTime {
			d.violate("Q7 the queue has %d live bytes and segments of %d, but its files have %d, of which the newest has %d", live, segment, used, newest)
		}
		d.sleep(5 * time.Second)
	}
}

// diskUse measures the leader's segment files.
func (d *queueDriver) diskUse() (total, newest int) {
	n := d.proc.node
	names, err := segmentsIn(n.disk.mem, n.dir.ShardDir(d.plan.ID, 0))
	for _, name := range names {
		if err != nil {
			break
		}
		var data []byte
		data, err = vfs.ReadFile(n.disk.mem, name, maxFile)
		newest = len(trimZeros(data))
		total += newest
	}
	if err != nil {
		d.violate("measure the queue's files: %v", err)
	}
	return total, newest
}
