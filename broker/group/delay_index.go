// SPDX-License-Identifier: Apache-2.0

package group

import "margay.dev/wire/batch"

// delayIndex knows which messages of the log are not yet due, so that a group is counted without loading its
// messages. All groups share it. It affects only figures and listings, never a delivery.
//
// c.covered is the range of offsets examined so far. c.runs lists delayed messages, as runs of
// consecutive offsets that are due at the same time.
//
//  1. c.runs lists every message in c.covered whose own delay has not ended.
//  2. While c.covered reaches the end of the log, the delay index follows the commits and reads nothing.
//  3. Otherwise it reads the rest once, from the first offset that a group has not passed. Relocated messages
//     come from their index, and those in the object store from the tier index, so it downloads nothing.
//  4. If the runs fill their memory, it pauses until some are due.
//
// A message outside c.covered counts as ready, and its group reports [Info.Uncounted].
type delayIndex struct {
	env    *env
	groups *registry

	runs    dueRuns
	covered span
	charged int64 // bytes charged to the budget

	aligned  bool // no group has moved back since align
	borrowed bool // some runs are the tier index's

	reviewAt int64 // time of the next review (us), or 0
	scanner  scanner
}

// needed reports whether the log is a queue, whose messages often precede their group, or has a group.
func (c *delayIndex) needed() bool { return c.env.log.isQueue() || len(c.groups.byID) > 0 }

func (c *delayIndex) behind() bool { return len(c.groups.byID) > 0 && c.covered.to < c.env.log.end }

// restart forgets everything, abandons the scan in flight, and begins again at an offset.
func (c *delayIndex) restart(offset uint64) {
	c.runs, c.covered = dueRuns{}, span{offset, offset}
	c.borrowed, c.scanner = false, scanner{}
	c.charge()
}

func (c *delayIndex) charge() {
	if change := c.runs.bytes - c.charged; change != 0 {
		c.env.memory.used.Add(change)
		c.env.memory.delays.Add(change)
		c.charged = c.runs.bytes
	}
}

// full reports whether no run may be added. The delay indexes of a broker may take a quarter of the budget, and
// each four fifths of what the others leave.
func (c *delayIndex) full() bool {
	if c.runs.bytes < freeDueBytes {
		return false
	}
	others := c.env.memory.delays.Load() - c.charged
	return c.runs.bytes >= (c.env.memory.limit/4-others)/5*4
}

// started is called when a group is created or moved.
func (c *delayIndex) started(cursor uint64) {
	if cursor < c.covered.from || c.behind() {
		c.rewind()
	}
}

// rewind is called when the groups may need other offsets than those that are covered.
func (c *delayIndex) rewind() {
	c.aligned = false
	c.reviewWithin(scanAgain)
}

// deletedBelow is called when the log has deleted messages. Their runs would otherwise stay until the
// next review, and repeated purges would fill the memory meanwhile.
func (c *delayIndex) deletedBelow(start uint64) {
	if extent := c.runs.extent(); !extent.empty() && extent.from < start {
		c.reviewWithin(0)
	}
}

// tierIndexReset is called when the tier index finds that it has left out messages which a group needs.
func (c *delayIndex) tierIndexReset() {
	if c.borrowed {
		c.restart(0)
		c.rewind()
	}
}

func (c *delayIndex) reviewWithin(delay int64) {
	if at := c.env.asOf + delay; c.reviewAt == 0 || at < c.reviewAt {
		c.reviewAt = at
		c.env.dirty = true // only a turn sets the timer
	}
}

// turn reviews the delay index if it is time, and plans the next review.
func (c *delayIndex) turn() {
	due := c.reviewAt != 0 && c.reviewAt <= c.env.asOf
	if due {
		c.reviewAt = 0
		c.align()
	}
	if due || (c.aligned && c.canBorrow()) {
		c.advance()
	}
	c.plan()
}

func (c *delayIndex) plan() {
	switch {
	case c.scanner.running(): // its result causes a turn
	case c.behind() && c.aligned && c.env.log.inStore(c.covered.to), c.behind() && c.full():
		c.reviewWithin(SweepEvery)
	case c.behind():
		// The delay lets consumers read first when a shard opens, and one review serve many new groups.
		c.reviewWithin(max(c.scanner.delay, scanAgain))
	case len(c.runs.pages) > 0:
		c.reviewWithin(SweepEvery)
	}
}

// align makes covered begin where the groups need it, and frees the runs that they do not.
func (c *delayIndex) align() {
	c.aligned = true
	first := c.firstNeeded()
	if first < c.covered.from || first > c.covered.to {
		c.restart(first)
		return
	}
	// Offsets without runs stay covered, which saves a later group the scan.
	if extent := c.runs.extent(); !extent.empty() && extent.from < first {
		c.covered.from = first
	}
	c.dropEnded()
}

func (c *delayIndex) dropEnded() {
	c.runs.drop(c.env.asOf, c.covered.from)
	c.charge()
}

// firstNeeded returns the first offset that a group has not passed, or that a queue's first group would get.
func (c *delayIndex) firstNeeded() uint64 {
	log := &c.env.log
	first := log.end
	if len(c.groups.byID) == 0 && log.isQueue() {
		first = log.start
		log.relocated.Below(first, func(m Message) bool {
			first = m.Offset
			return false
		})
	}
	for _, g := range c.groups.byID {
		first = min(first, g.passed.gap(0))
	}
	return first
}

// advance covers what it can without a read, and then requests the next part of the log.
func (c *delayIndex) advance() {
	defer c.charge()
	log := &c.env.log
	if c.scanner.running() || !c.behind() || c.full() {
		return
	}
	if c.covered.to < log.start && !c.addRelocated() {
		return
	}
	if c.canBorrow() {
		c.borrow()
	}
	if log.inStore(c.covered.to) || c.full() {
		return
	}
	c.covered.to = min(log.deleted.gap(c.covered.to), log.end) // a scan of a final hole would return nothing
	if c.behind() {
		c.scanner.request(c.env, Scan{From: c.covered.to})
	}
}

// addRelocated covers the offsets below the log's start, and reports whether it has covered all.
func (c *delayIndex) addRelocated() bool {
	log := &c.env.log
	fits := true
	if log.relocated != nil {
		if !log.relocated.Ready() {
			return false
		}
		log.relocated.Below(log.start, func(m Message) bool {
			fits = c.add(m.Offset, m.Due, m.Expires)
			return fits
		})
		c.scheduleExpiryScan()
	}
	if fits {
		c.covered.to = log.start
	}
	return fits
}

func (c *delayIndex) canBorrow() bool {
	return c.env.log.inStore(c.covered.to) && c.env.tierIndex.to > c.covered.to && !c.scanner.running() && !c.full()
}

// borrow copies what the tier index knows.
func (c *delayIndex) borrow() {
	c.borrowed = true
	for _, r := range c.env.tierIndex.runs.list {
		for o := max(r.Offset, c.covered.to); o < r.to && r.Due > c.env.asOf; o++ {
			if !c.add(o, r.Due, 0) {
				return
			}
		}
	}
	c.covered.to = c.env.tierIndex.to
}

// scanned takes the result of a scan, and requests the next.
func (c *delayIndex) scanned(x *Scanned) {
	switch {
	case x.Scan.From < c.env.log.start: // the result may lack messages that were relocated meanwhile
	case x.failed():
		c.scanner.backOff(c.env, x, maxIndexScanAgain)
		return
	default:
		c.scanner.resetBackoff()
		if c.addBatches(x.Batches...) {
			c.covered.to = max(c.covered.to, min(x.Next, c.env.log.end))
		}
		c.scheduleExpiryScan()
	}
	c.advance()
}

// scheduleExpiryScan follows a read of older messages. They may be settled, and only a pass can tell.
func (c *delayIndex) scheduleExpiryScan() {
	if c.env.expiries.fresh.at != 0 {
		c.env.expiryScan.schedule()
	}
}

// committed takes a batch that is being committed. The log's end must not include it yet.
func (c *delayIndex) committed(b batch.Batch) {
	if !c.needed() {
		return
	}
	if c.covered.to != b.BaseOffset() && !c.aligned {
		c.align()
	}
	if c.covered.to == b.BaseOffset() {
		c.addBatches(b)
		c.charge()
	}
	lags := c.covered.to < b.NextOffset() && len(c.groups.byID) > 0
	if c.reviewAt == 0 && !c.scanner.running() && (lags || len(c.runs.pages) > 0) {
		c.env.dirty = true // only a turn plans a review
	}
}

// addBatches covers consecutive batches, and reports whether all have fitted.
func (c *delayIndex) addBatches(batches ...batch.Batch) bool {
	var m batch.Meta
	for offset, appended := range readScheduled(batches, &c.covered.to, &m) {
		due, expires := timesOf(&m, appended)
		if !c.add(offset, due, expires) {
			return false
		}
	}
	return true
}

// add covers a message unless it is covered. It returns false if the message does not fit.
func (c *delayIndex) add(offset uint64, due, expires int64) bool {
	if offset < c.covered.to {
		return true
	}
	if due > c.env.asOf {
		if c.full() {
			return false
		}
		c.runs.add(offset, due)
	}
	c.env.expiries.added(offset, expires)
	c.covered.to = offset + 1
	return true
}

// delayed counts the messages that a group has not passed, and that are not yet due. Unless complete is true,
// there may be more.
func (c *delayIndex) delayed(g *Group) (n uint64, complete bool) {
	c.dropEnded()
	end := c.env.log.end
	first := g.passed.gap(0)
	if first >= end {
		return 0, true
	}
	if first < c.covered.from { // a rollback or a new filter has moved the group back
		c.rewind()
	}
	return c.runs.missingFrom(&g.passed), first >= c.covered.from && g.passed.gap(c.covered.to) >= end
}
