// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

// This file has the steps of the queue workload. Each sends requests, and then changes the model alike.

const (
	longDelay    = 2 * time.Hour // outlasts a run's steps, so that such messages are relocated again and again
	longKeep     = 7 * 24 * time.Hour
	maxGroups    = 3
	largestValue = 12 << 10
	// maxRefilters stays below the number of filters that a group remembers.
	maxRefilters = 6
)

// queueKeys are the keys of the messages. The last stands for none.
var queueKeys = []string{"eu/1", "eu/2", "us/1", "jp", ""}

// queueFilter is a filter, and the keys that it selects by docs/guide/streams.md.
type queueFilter struct {
	filter batch.KeyFilter
	keys   []string // nil for no filter
}

var queueFilters = []queueFilter{
	{},
	{batch.KeyFilter{Keys: []string{"eu/1"}}, []string{"eu/1"}},
	{batch.KeyFilter{Patterns: []string{"eu/#"}}, []string{"eu/1", "eu/2"}},
	{batch.KeyFilter{Patterns: []string{"+/1"}}, []string{"eu/1", "us/1"}},
	{batch.KeyFilter{Keys: []string{"jp"}, Prefixes: []string{"us"}}, []string{"us/1", "jp"}},
	{batch.KeyFilter{Keys: []string{"unused"}}, []string{}},
}

// queueStep is one kind of step. Those of a group are skipped while the queue has none.
type queueStep struct {
	weight  int
	ofQueue func(*queueDriver)
	ofGroup func(*queueDriver, *modelGroup)
}

// queueMix is what one seed does. Each leaves out some kinds of steps and favors others, because a uniform
// mix purges the queue or deletes its groups before any state gets old.
type queueMix struct {
	steps      int
	kinds      []queueStep // repeated by weight
	faultEvery int         // steps, on average; 0 for no faults
	largeEvery int         // messages, on average
	delayEvery int         // messages, on average
	refilters  bool        // filters change
	plainEvery int         // one in so many groups has no filter
}

func drawQueueMix(rng *rand.Rand) queueMix {
	m := queueMix{
		steps: 40 + rng.IntN(60), faultEvery: oneOf(rng, 0, 8, 20), largeEvery: oneOf(rng, 6, 30, 200), delayEvery: oneOf(rng, 3, 10, 100),
		plainEvery: oneOf(rng, 2, 4, 100), refilters: rng.IntN(4) > 0,
	}
	always := []queueStep{
		{weight: 20, ofQueue: (*queueDriver).pushSome},
		{weight: 12, ofGroup: (*queueDriver).consume},
		{weight: 5, ofQueue: (*queueDriver).createGroup},
		{weight: 5, ofQueue: (*queueDriver).churn},
		{weight: 3, ofQueue: (*queueDriver).audit},
	}
	sometimes := []queueStep{
		{weight: 4, ofGroup: (*queueDriver).claimSome},
		{weight: 4, ofGroup: (*queueDriver).settleSome},
		{weight: 4, ofGroup: (*queueDriver).refilter},
		{weight: 2, ofGroup: (*queueDriver).pushCalls},
		{weight: 2, ofGroup: (*queueDriver).stopWorker},
		{weight: 1, ofGroup: (*queueDriver).deleteGroup},
		{weight: 1, ofGroup: (*queueDriver).seek},
		{weight: 1, ofGroup: (*queueDriver).cancel},
		{weight: 1, ofGroup: (*queueDriver).clearDeadLetters},
		{weight: 1, ofGroup: (*queueDriver).pauseOrResume},
		{weight: 2, ofGroup: (*queueDriver).stall},
		{weight: 1, ofGroup: (*queueDriver).abandon},
		{weight: 1, ofGroup: (*queueDriver).flood},
		{weight: 1, ofQueue: (*queueDriver).changeRule},
		{weight: 2, ofQueue: (*queueDriver).trimOrPurge},
		{weight: 3, ofQueue: (*queueDriver).restart},
		{weight: 1, ofQueue: (*queueDriver).idle},
	}
	for i := range sometimes {
		sometimes[i].weight *= oneOf(rng, 0, 1, 1, 2)
	}
	for _, s := range slices.Concat(always, sometimes) {
		m.kinds = append(m.kinds, slices.Repeat([]queueStep{s}, s.weight)...)
	}
	return m
}

func (d *queueDriver) step() {
	w := d.w
	if d.mix.faultEvery > 0 && w.chance(d.mix.faultEvery) {
		d.scheduleFault()
	}
	switch s := oneOf(w.rng, d.mix.kinds...); {
	case s.ofQueue != nil:
		s.ofQueue(d)
	case len(d.model.groups) > 0:
		s.ofGroup(d, oneOf(w.rng, d.model.groups...))
	}
	if w.chance(4) {
		d.check()
	}
}

func (d *queueDriver) drawDelay() time.Duration {
	if d.w.chance(2) {
		return longDelay
	}
	return d.w.between(time.Millisecond, 300*time.Millisecond).Truncate(time.Microsecond)
}

func (d *queueDriver) record(key string, size int, delay time.Duration) batch.Record {
	r := batch.Record{Timestamp: d.now(), Delay: delay, Value: make([]byte, size)}
	copy(r.Value, fmt.Sprintf("%016x", d.w.unique()))
	if key != "" {
		r.Key = []byte(key)
	}
	return r
}

// drawRecords draws a few records of very uneven sizes, with some of the given keys.
func (d *queueDriver) drawRecords(keys []string) (records []batch.Record) {
	w := d.w
	for range 1 + w.rng.IntN(8) {
		size, delay := 16+w.rng.IntN(100), time.Duration(0)
		if w.chance(d.mix.largeEvery) {
			size = largestValue - w.rng.IntN(10<<10)
		}
		if w.chance(d.mix.delayEvery) {
			delay = d.drawDelay()
		}
		records = append(records, d.record(oneOf(w.rng, keys...), size, delay))
	}
	return records
}

// keysWhere lists the keys that match.
func keysWhere(match func(key string) bool) []string {
	return slices.DeleteFunc(slices.Clone(queueKeys), func(key string) bool { return !match(key) })
}

func (d *queueDriver) pushSome() {
	keys := keysWhere(func(key string) bool { return !d.model.refuses(key) })
	if len(keys) == 0 || d.w.chance(4) {
		keys = queueKeys
	}
	d.push(d.drawRecords(keys), nil)
}

// flood alternates a filtered group's delayed messages with others, until their ranges exceed small limits. A
// ready message after them must still be delivered.
func (d *queueDriver) flood(g *modelGroup) {
	const pairs = 300 // a group may have 256 ranges however little memory is left
	own := keysWhere(g.selects)
	others := keysWhere(func(key string) bool { return !g.selects(key) && !d.model.refuses(key) })
	if d.flooded || !d.hasSmallLimits() || len(own) == 0 || len(others) == 0 {
		return
	}
	d.flooded = true // each later step takes longer
	for range 3 {
		var records []batch.Record
		for range pairs / 3 {
			records = append(records, d.record(own[0], 16, longDelay), d.record(others[0], 16, 0))
		}
		d.push(records, nil)
	}
	d.push([]batch.Record{d.record(own[0], 16, 0)}, nil)
	d.count("floods of delayed messages")
	for d.leave(g); d.owed(g, 1) > 0; {
		d.take(g, 64)
		d.settle(g, group.Ack, g.offsets((*modelEntry).isClaimed))
	}
}

func (d *queueDriver) pushCalls(g *modelGroup) {
	if keys := keysWhere(g.selects); len(keys) > 0 {
		d.push(d.drawRecords(keys), g)
	}
}

// push sends records once. They are calls unless replier is nil.
func (d *queueDriver) push(records []batch.Record, replier *modelGroup) {
	d.begin("push %d at %d", len(records), d.model.end())
	var call *group.CallSettings
	if replier != nil {
		call = &group.CallSettings{Keep: longKeep.Microseconds(), Group: replier.name}
	}
	sent := d.now()
	a := d.publish(records, call)
	if slices.ContainsFunc(records, func(r batch.Record) bool { return d.model.refuses(string(r.Key)) }) {
		d.checkRefused(a)
		return
	}
	appended := interval{a.Ack.AppendTime, a.Ack.AppendTime}
	if !d.succeeded(a) {
		if d.list().end == d.model.end() {
			return
		}
		appended = interval{sent, d.now()}
	} else if int(a.Ack.BaseOffset) != d.model.end() {
		d.violate("S2 a push is stored at offset %d, but the log ends at %d", a.Ack.BaseOffset, d.model.end())
	}
	d.w.acked += len(records)
	for _, r := range records {
		m := modelMessage{key: string(r.Key), body: bodyOf(r.Value), size: len(r.Key) + len(r.Value)}
		if delay := r.Delay.Microseconds(); delay > 0 {
			m.due = interval{appended.least + delay, appended.most + delay}
		}
		if ttl := r.TTL.Microseconds(); ttl > 0 {
			m.expires = interval{appended.least + ttl, appended.most + ttl}
		}
		if replier != nil {
			m.call = &modelCall{group: replier, state: callPending}
		}
		d.w.debugf("message %d: key %q, %d bytes, delay %s, call %t", d.model.end(), m.key, m.size, r.Delay, m.call != nil)
		d.model.push(m)
	}
}

// consume acks nearly all that is ready, which leaves garbage around a few live messages.
func (d *queueDriver) consume(g *modelGroup) {
	d.take(g, 64)
	d.settle(g, group.Ack, g.offsets(func(e *modelEntry) bool { return e.claimed && !d.w.chance(12) }))
}

// churn passes large messages through all groups. They outweigh what stays, so compaction relocates that.
func (d *queueDriver) churn() {
	if len(d.model.groups) == 0 {
		return
	}
	keys := slices.DeleteFunc(slices.Clone(queueKeys), func(key string) bool { return !d.model.selected(key) })
	for i := 0; i < 3 && len(keys) > 0; i++ {
		key := oneOf(d.w.rng, keys...)
		d.push([]batch.Record{d.record(key, largestValue, 0), d.record(key, largestValue, 0)}, nil)
		for _, g := range d.model.groups {
			d.consume(g)
		}
	}
}

func (d *queueDriver) claimSome(g *modelGroup) { d.take(g, 1+d.w.rng.IntN(4)) }

func (d *queueDriver) settleSome(g *modelGroup) {
	if len(g.offsets((*modelEntry).isClaimed)) == 0 {
		d.claimSome(g)
	}
	op := oneOf(d.w.rng, group.Ack, group.Nack, group.Nack, group.Reject, group.Postpone, group.Release, group.ErrorReply, group.ErrorReply)
	d.settle(g, op, g.offsets(func(e *modelEntry) bool { return e.claimed && d.w.chance(2) }))
}

func (d *queueDriver) stopWorker(g *modelGroup) {
	d.begin("stop the worker of %s", g.name)
	d.leave(g)
}

// drawOffset draws the earliest offset, the end of the log, or one between.
func (d *queueDriver) drawOffset() int {
	end := d.model.end()
	return oneOf(d.w.rng, 0, 0, 0, end, d.w.rng.IntN(end+1))
}

func (d *queueDriver) drawFilter() *queueFilter {
	if d.w.chance(d.mix.plainEvery) {
		return &queueFilters[0]
	}
	return &queueFilters[1+d.w.rng.IntN(len(queueFilters)-1)]
}

func (d *queueDriver) createGroup() {
	if len(d.model.groups) == maxGroups {
		d.deleteGroup(oneOf(d.w.rng, d.model.groups...))
	}
	g := d.addGroup(d.drawFilter(), d.drawOffset())
	if d.w.chance(3) {
		d.refilter(g)
	}
}

func (d *queueDriver) addGroup(f *queueFilter, from int) *modelGroup {
	d.created++
	g := &modelGroup{name: fmt.Sprint("group", d.created), keys: f.keys, maxAttempts: oneOf[uint32](d.w.rng, 0, 1, 2, 3)}
	id := d.w.rng.Uint64() | 1
	g.temporary = id%3 == 0
	d.begin("create %s at %d, with %d attempts and the filter %s, temporary %t", g.name, from, g.maxAttempts, &f.filter, g.temporary)
	d.command(group.Command{Op: group.Create, Name: g.name, Group: id, Cursor: uint64(from), Settings: settingsOf(g, f)})
	if g.temporary && from > 0 {
		d.count("temporary groups that skip messages")
	}
	d.model.create(g, from)
	d.check()
	return g
}

func (d *queueDriver) deleteGroup(g *modelGroup) {
	d.begin("delete %s", g.name)
	d.command(group.Command{Op: group.Delete, Name: g.name})
	d.forgetWorker(g)
	d.model.remove(g)
	d.check()
}

func (d *queueDriver) refilter(g *modelGroup) {
	f := d.drawFilter()
	same := (f.keys == nil) == (g.keys == nil) && slices.Equal(f.keys, g.keys)
	if same || !d.mix.refilters || g.refiltered == maxRefilters {
		return
	}
	d.begin("give %s the filter %s", g.name, &f.filter)
	update := d.commandEvent(group.Command{Op: group.Update, Name: g.name, Settings: settingsOf(g, f)})
	for {
		// The position depends on the claims, so the model must know which attempt took effect.
		d.awaitLeader()
		position := d.model.position(g)
		d.w.failNextWrite(12)
		a := d.post(update)
		if d.succeeded(a) || d.list().groups[g.name].info.Settings.Filter.String() == f.filter.Sorted().String() {
			d.w.logf("its position is %d", position)
			d.model.refilter(g, f.keys, position)
			break
		}
	}
	d.count("changed filters")
	d.check()
}

func (d *queueDriver) seek(g *modelGroup) {
	x := group.Command{Op: oneOf(d.w.rng, group.Seek, group.Seek, group.Reset), Name: g.name}
	if x.Op == group.Seek {
		x.Cursor = uint64(d.drawOffset())
	}
	if g.temporary && slices.ContainsFunc(g.entries[:x.Cursor], func(e modelEntry) bool { return e.isDead() }) {
		d.clearDeadLetters(g) // or the seek is refused
	}
	d.begin("move %s to %d, reset %t", g.name, x.Cursor, x.Op == group.Reset)
	d.command(x)
	d.leave(g) // a worker learns of the reset by joining again
	if x.Op == group.Reset {
		g.discard()
	}
	d.model.seek(g, int(x.Cursor))
	d.check()
}

// cancel cancels a message that is waiting, or that the worker has prefetched.
func (d *queueDriver) cancel(g *modelGroup) {
	offsets := g.offsets(func(e *modelEntry) bool { return e.standing == outstanding })
	if len(offsets) == 0 {
		return
	}
	offset := oneOf(d.w.rng, offsets...)
	d.begin("cancel %d in %s", offset, g.name)
	d.command(d.cancellation(g, offset))
	d.model.cancel(g, offset)
}

func (d *queueDriver) cancellation(g *modelGroup, offset int) group.Command {
	o := uint64(offset)
	return group.Command{Op: group.Cancel, Name: g.name, Offsets: []uint64{o}, MessageKeys: map[uint64][]byte{o: d.keyOf(o)}}
}

func (d *queueDriver) clearDeadLetters(g *modelGroup) {
	op := oneOf(d.w.rng, group.Redrive, group.Discard)
	d.begin("clear the dead letters of %s, redrive %t", g.name, op == group.Redrive)
	done := d.command(group.Command{Op: op, Name: g.name})
	if dead := len(g.offsets((*modelEntry).isDead)); int(done.Count) != dead {
		d.violate("Q8 %s has %d dead letters, but reports %d as cleared", g.name, dead, done.Count)
	}
	if op == group.Redrive {
		g.redrive(interval{most: d.now()})
	} else {
		g.discard()
	}
}

func (d *queueDriver) pauseOrResume(g *modelGroup) {
	op := group.Pause
	if g.paused {
		op = group.Resume
	}
	d.begin("set paused of %s to %t", g.name, !g.paused)
	d.command(group.Command{Op: op, Name: g.name})
	g.paused = !g.paused
}

// trimOrPurge mostly trims among the relocated messages, which deletes no segment.
func (d *queueDriver) trimOrPurge() {
	d.begin("find the log's start")
	d.awaitLeader()
	start, end := int(d.shard.View().Start.Offset), d.model.end()
	before := oneOf(d.w.rng, d.w.rng.IntN(start+1), d.w.rng.IntN(start+1), d.w.rng.IntN(end+1), end)
	d.begin("trim before %d; the log holds %d up to %d", before, start, end)
	if before <= start && slices.ContainsFunc(d.model.messages[:before], func(m modelMessage) bool { return m.fate == fateKept }) {
		d.count("trims of relocated messages")
	}
	if before == end {
		d.count("purges")
	}
	if repeated := d.trim(uint64(before)); repeated { // it deletes the outcomes of the calls that the first has ended
		d.model.trim(before)
	}
	d.model.trim(before)
	if d.w.chance(3) { // the next leader must not find the copies that are still on disk
		d.restart()
	}
}

// restart ends the leader. A changed filter may then overtake its successor's first scan.
func (d *queueDriver) restart() {
	d.begin("restart")
	d.awaitLeader()
	d.w.inject(oneOf(d.w.rng, kill, powerCut, stop), d.proc.node)
	if !d.waitFor(drainTime, d.replaced) {
		d.violate("liveness: %s has no leader", d.plan.Name)
	}
	if len(d.model.groups) > 0 && d.w.chance(3) {
		d.refilter(oneOf(d.w.rng, d.model.groups...))
	}
}

// idle waits long enough for short delays to end, and sometimes for a periodic compaction.
func (d *queueDriver) idle() {
	d.begin("idle")
	d.sleep(oneOf(d.w.rng, 300*time.Millisecond, 300*time.Millisecond, 11*time.Second))
}

// finish checks the queue before and after a power cut. A last group then gets what no other has selected,
// and all are drained, so the queue must end up nearly empty.
func (d *queueDriver) finish() {
	d.audit()
	d.checkDiskUse()
	d.w.logf("the last power cut")
	d.w.blackout()
	d.audit()
	d.addGroup(&queueFilters[0], 0)
	for _, g := range d.model.groups {
		d.leave(g)
	}
	d.w.now += longDelay // as if every machine had been suspended
	for _, g := range d.model.groups {
		d.drain(g)
	}
	d.audit()
	d.checkDiskUse()
}

func (d *queueDriver) drain(g *modelGroup) {
	if g.paused {
		d.pauseOrResume(g)
	}
	d.clearDeadLetters(g)
	for len(g.offsets(func(e *modelEntry) bool { return e.standing == outstanding })) > 0 {
		d.take(g, 256)
		d.settle(g, group.Ack, g.offsets((*modelEntry).isClaimed))
	}
}
