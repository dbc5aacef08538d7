// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// This file has the queue workload's last phase, the contest. Workers compete for jobs at their own pace, and
// crash at any moment. The driver meanwhile pushes, trims, cancels, redrives, changes filters and injects faults.
// queue_promises.go judges the result.

const (
	// contestAckWait is far longer than any job, so only a lost worker lets a claim time out.
	contestAckWait = 3 * time.Second
	// contestTime bounds how long the workers may take to end all jobs once the faults have stopped.
	contestTime = 2 * drainTime
)

// contest is the state of that phase.
type contest struct {
	drivers     []*queueDriver // by shard
	d           *queueDriver   // the driver of the current step
	lanes       laneMix        // zero with one shard
	workers     []*competitor  // the running process of each worker, or its latest
	poisonEvery int            // jobs, on average
	ttlEvery    int            // jobs, on average
	over        bool

	healedAt       time.Duration // when the faults of the brokers have ended; 0 before that is known
	throttledStart time.Duration // when a job of a throttled group last started
}

// compete runs the contest. The model's entries stay as they are from here on, so [queueDriver.check] must not run.
func (d *queueDriver) compete() {
	for len(d.model.groups) > 0 {
		d.deleteGroup(d.model.groups[0])
	}
	d.setRule(keepUnmatched)
	newContest(d.w, d).run()
}

func newContest(w *world, drivers ...*queueDriver) *contest {
	return &contest{drivers: drivers, d: drivers[0], poisonEvery: oneOf(w.rng, 6, 15, 40), ttlEvery: oneOf(w.rng, 3, 10, 1000)}
}

func (c *contest) sharded() bool { return len(c.drivers) > 1 }

func (c *contest) run() {
	w := c.d.w
	for range oneOf(w.rng, 1, 1, 2) {
		c.addGroup()
	}
	w.calm = false
	c.watchLeader()
	steps := []func(){c.push, c.push, c.push, c.push, c.upsetWorker, c.upsetWorker, c.cancel, c.cancel, c.audit}
	for _, step := range []func(){c.trim, c.refilter, c.redrive} {
		if w.chance(2) {
			steps = append(steps, step)
		}
	}
	steps = append(steps, c.lanes.steps...)
	for range 10 + w.rng.IntN(20) {
		if c.sharded() { // a draw would change the schedules of the queue workload
			c.d = oneOf(w.rng, c.drivers...)
			c.d.begin("turn to shard %d", c.d.shardID)
		}
		d := c.d
		if d.mix.faultEvery > 0 && w.chance(d.mix.faultEvery) {
			d.scheduleFault()
		}
		oneOf(w.rng, steps...)()
		d.sleep(w.between(0, oneOf(w.rng, time.Millisecond, 10*time.Millisecond, 100*time.Millisecond)))
	}
	w.heal()
	c.healedAt = max(w.now, w.faultsEnd)
	c.finish()
}

// addGroup creates a group at the end of the log, and starts its workers.
func (c *contest) addGroup() {
	d, w := c.d, c.d.w
	f := oneOf(w.rng, &queueFilters[0], d.drawFilter())
	d.created++
	g := &modelGroup{name: fmt.Sprint("group", d.created), keys: f.keys, maxAttempts: oneOf[uint32](w.rng, 1, 2, 2, 3, 5), byKey: w.chance(2)}
	if w.chance(4) {
		g.throttle = drawThrottle(w.rng)
	} else if c.sharded() && w.chance(6) { // several brokers deliver several jobs for the same handlers
		g.throttle = &batch.Throttle{Group: batch.ThrottleLimits{MaxRunning: 3}}
	}
	d.begin("create %s with %d attempts, key order %t, the filter %s and the throttle %+v", g.name, g.maxAttempts, g.byKey, &f.filter, g.throttle)
	id := w.rng.Uint64() | 1
	var groups []*modelGroup
	for _, d := range c.drivers {
		part := *g
		d.command(group.Command{Op: group.Create, Name: g.name, Group: id, Cursor: uint64(d.model.end()), Settings: contestSettings(g, f)})
		d.model.create(&part, d.model.end())
		groups = append(groups, &part)
	}
	for i := range 1 + w.rng.IntN(3) {
		kind := competitorKind{
			name: fmt.Sprintf("worker %d of %s", i, g.name), groups: groups, slot: len(c.workers),
			handlers: oneOf(w.rng, 1, 1, 2, 4), jobTime: oneOf(w.rng, 0, time.Millisecond, 20*time.Millisecond),
			linger: oneOf(w.rng, 0, time.Millisecond, 5*time.Millisecond), bytes: 1 << 20,
		}
		kind.credit = kind.handlers + oneOf(w.rng, 0, 2, 16)
		if c.sharded() {
			kind.drawReader(w.rng)
			w.debugf("%s: %+v", kind.name, kind.readerKind)
		}
		w.logf("%s", &kind)
		c.workers = append(c.workers, nil)
		c.launch(kind, kind.declines)
	}
}

func contestSettings(g *modelGroup, f *queueFilter) *batch.GroupSettings {
	s := settingsOf(g, f)
	s.AckWait, s.OrderByKey = uint64(contestAckWait.Microseconds()), g.byKey
	s.Backoff = []uint64{1000, 20_000}
	s.Throttle = g.throttle
	return s
}

// watchLeader lets the workers notice a new leader, and join it.
func (c *contest) watchLeader() {
	if c.over {
		return
	}
	for _, x := range c.workers {
		x.connect()
		c.report(x.client.checkBuffer())
	}
	c.d.w.after(c.d.w.between(0, 200*time.Millisecond), "watch", c.watchLeader)
}

// report ends the run if the model has found a violation. Unlike [queueDriver.violate], any event may call it.
func (c *contest) report(err error) {
	if err != nil {
		c.d.w.violate("%v", err)
	}
}

func (c *contest) drawGroup() *modelGroup { return oneOf(c.d.w.rng, c.d.model.groups...) }

// push adds its jobs to the model first, because a delivery can overtake the response.
func (c *contest) push() {
	d, w := c.d, c.d.w
	first, sent := d.model.end(), d.now()
	records := append(d.drawRecords(queueKeys), d.drawRecords(queueKeys)...)
	for i := range records {
		r := &records[i]
		r.Delay = min(r.Delay, 300*time.Millisecond)
		job := modelJob{offset: first + i, key: string(r.Key), nature: succeeds, unordered: r.Delay > 0}
		if w.chance(c.ttlEvery) {
			r.TTL = r.Delay + w.between(time.Millisecond, 200*time.Millisecond).Truncate(time.Microsecond)
			job.expires.least = sent + r.TTL.Microseconds()
		}
		if w.chance(4) {
			job.nature = failsOnce
		}
		if w.chance(c.poisonEvery) {
			job.nature = oneOf(w.rng, fails, panics, crashes, crashes)
		}
		for _, g := range d.model.groups {
			j := job
			if !g.selects(j.key) {
				j.mayBeAbsent, j.absent = true, absentUnselected
			}
			g.jobs = append(g.jobs, &j)
		}
	}
	d.push(records, nil)
	for _, g := range d.model.groups {
		g.jobs = g.jobs[:d.model.end()-g.floor] // the push may have failed
		for _, j := range g.jobs[first-g.floor:] {
			j.expires.most = d.model.messages[j.offset].expires.most
		}
	}
}

// upsetWorker kills, freezes or closes a worker during the next few requests.
func (c *contest) upsetWorker() {
	w := c.d.w
	slot := w.rng.IntN(len(c.workers))
	w.after(w.between(0, 20*time.Millisecond), "upset", func() {
		switch x := c.workers[slot]; {
		case x.ended || x.frozen():
		case w.chance(4):
			x.close()
		case w.chance(4):
			x.freeze()
		default:
			x.crash(lostToFault)
		}
	})
}

// buffered returns the jobs of the current step's shard that wait in a worker's buffer.
func (c *contest) buffered(x *competitor) []*heldJob {
	return slices.DeleteFunc(slices.Clone(x.client.waiting), func(h *heldJob) bool { return h.session.d != c.d })
}

// drawJob draws a job that waits in a worker's buffer, or else one of the worker's group. It returns nil if there is none.
func (c *contest) drawJob(x *competitor) *modelJob {
	w, jobs := c.d.w, x.groups[c.d.shardID].jobs
	switch {
	case len(c.buffered(x)) > 0 && !w.chance(4):
		return oneOf(w.rng, c.buffered(x)...).job
	case len(jobs) > 0:
		return oneOf(w.rng, jobs[max(len(jobs)-8, 0):]...)
	}
	return nil
}

// cancel cancels a job, whatever its state.
func (c *contest) cancel() {
	d, x := c.d, oneOf(c.d.w.rng, c.workers...)
	if len(c.buffered(x)) == 0 && d.w.chance(2) {
		c.push()
		d.waitFor(10*time.Millisecond, func() bool { return len(c.buffered(x)) > 0 })
	}
	g, j := x.groups[d.shardID], c.drawJob(x)
	if j == nil {
		return
	}
	d.begin("cancel %d in %s", j.offset, g.name)
	before, held := j.mayBeAbsent, j.latest()
	j.mayBeAbsent = true
	switch a := d.ask(d.commandEvent(d.cancellation(g, j.offset))); {
	case a.Err == nil:
		j.absent = absentCancelled
		if held.onlyPrefetched() {
			d.count("cancelled jobs that were prefetched")
		}
	case a.Err.Code == code.Conflict && !before && held == j.latest() && held.onlyPrefetched():
		d.violate("%s does not cancel a job that is only prefetched: %s", g.name, j)
	case a.Err.Code == code.NotFound || a.Err.Code == code.Conflict:
		j.mayBeAbsent = before
	default:
		d.violate("%q is refused: %v", d.doing, a.Err)
	}
}

func (c *contest) trim() {
	d, g := c.d, c.drawGroup()
	before := g.floor + d.w.rng.IntN(len(g.jobs)+1)
	d.begin("trim before %d", before)
	var trimmed []*modelJob
	for _, g := range d.model.groups {
		trimmed = append(trimmed, g.jobs[:before-g.floor]...)
	}
	for _, j := range trimmed {
		j.mayBeAbsent = true
	}
	d.trim(uint64(before))
	for _, j := range trimmed {
		if j.absent == "" {
			j.absent = absentTrimmed
		}
	}
}

// refilter changes a group's filter. The workers move the position from which it applies, so the model cannot
// tell which filter decides on a waiting job. One that has failed must stay with the group.
func (c *contest) refilter() {
	d, g, f := c.d, c.drawGroup(), c.d.drawFilter()
	if g.refiltered == maxRefilters {
		return
	}
	d.begin("give %s the filter %s", g.name, &f.filter)
	listed := d.list().groups[g.name].messages
	g.keys = f.keys
	g.refiltered++
	for _, j := range g.jobs {
		switch {
		case g.selects(j.key) && j.absent == absentUnselected:
			j.absent = ""
		case !g.selects(j.key) && listed[j.offset].Attempts == 0:
			j.mayBeAbsent = true
		}
	}
	d.command(group.Command{Op: group.Update, Name: g.name, Settings: contestSettings(g, f)})
	d.count("filters changed under workers")
}

func (c *contest) redrive() {
	d, g := c.d, c.drawGroup()
	d.begin("redrive the dead letters of %s", g.name)
	l := d.list()
	c.judge(l)
	var offsets []uint64
	for _, j := range g.jobs {
		if l.groups[g.name].messages[j.offset].State == group.StateDead {
			j.redrive()
			offsets = append(offsets, uint64(j.offset))
		}
	}
	if len(offsets) > 0 {
		d.command(group.Command{Op: group.Redrive, Name: g.name, Offsets: offsets})
	}
}

func (c *contest) audit() {
	c.d.begin("audit the jobs")
	c.judge(c.d.list())
}

// judge checks the jobs that a listing shows as ended, and returns one that has yet to end, or nil.
func (c *contest) judge(l *queueListing) (open *modelJob) {
	for _, g := range c.d.model.groups {
		for _, j := range g.jobs {
			switch m, listed := l.groups[g.name].messages[j.offset]; {
			case !listed:
				c.report(g.checkEnded(j, c.d.now()))
			case m.State == group.StateDead:
				c.report(g.checkDead(j))
			case !j.mayHaveExpired(l.now): // an expired job may be listed for another minute
				open = j
			}
		}
	}
	return open
}

// finish waits until every job has ended, and stops the workers.
func (c *contest) finish() {
	for _, c.d = range c.drivers {
		c.finishShard()
	}
	c.over = true
}

// finishShard waits until every job of the current step's shard has ended.
func (c *contest) finishShard() {
	d := c.d
	d.begin("let the workers finish")
	l := d.list()
	for open := c.judge(l); open != nil; open = c.judge(l) {
		d.began = max(d.began, c.throttledStart) // each crash costs a throttled group an ack wait
		if d.w.now > d.began+contestTime {
			d.violate("Q1 promise 2: %s after the last fault, the workers have not ended %s", contestTime, open)
		}
		d.sleep((d.w.now-d.began)/4 + 20*time.Millisecond)
		l = d.list()
	}
	for _, g := range d.model.groups {
		c.report(g.checkStarts())
		dead := slices.DeleteFunc(slices.Clone(g.jobs), func(j *modelJob) bool { return l.groups[g.name].messages[j.offset].State != group.StateDead })
		for _, j := range dead {
			d.count("dead letters of a job that " + string(j.nature))
		}
	}
}
