// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/ingress"
	"margay.dev/broker/shard"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file runs the queue workload. Its one client sends one request at a time, so a [queueModel] can
// predict each result exactly. Faults, scans and compactions still overlap the requests. Only in the
// last phase, in queue_contest.go, do workers act on their own.
//
// If a request has no result, all workers leave their groups, and a listing tells whether it took effect.
// A listing waits for all earlier writes, so the request cannot take effect later.

// drawQueuePlan draws a plan with one queue of small segments. Its driver injects the faults.
func drawQueuePlan(rng *rand.Rand, cluster bool) plan {
	p := plan{
		nodes: 1, driven: true,
		latency: time.Duration(20+rng.IntN(2000)) * time.Microsecond,
		flush:   time.Duration(50+rng.IntN(5000)) * time.Microsecond,
		aimed:   rng.IntN(3) == 0,
	}
	l := logPlan{
		ID: batch.LogID{1}, Name: "queue0", Shards: 1, Preset: control.PresetQueue, MinAck: control.AckQuorum,
		SegmentBytes: oneOf[int64](rng, 4<<10, 4<<10, 8<<10),
	}
	l.SetDefaults()
	l.shard.Log = l.Name
	if cluster {
		p.nodes, p.copies = 3, []int{3}
		l.Replicas = 3
	}
	if rng.IntN(3) == 0 {
		p.limits.Groups = group.Limits{Ranges: oneOf(rng, 0, 2, 4, 16), LookAhead: oneOf(rng, 0, 1, 8)}
		p.groupBytes = oneOf[int64](rng, 0, 1, 16<<10)
	}
	p.logs = []logPlan{l}
	return p
}

// queueDriver is the client of the queue workload. Its methods run the world's events while they wait. At a
// violation they end the run with an [unwind].
type queueDriver struct {
	w    *world
	plan *logPlan
	// shardID is the number by which the workers of a [contest] know the log.
	shardID uint32
	model   queueModel
	mix     queueMix

	proc      *process
	shard     *host.Shard // the latest leader
	indexed   bool        // the latest leader has found the relocated messages
	knowsRule bool        // it has learned the queue's rule for unmatched messages
	began     time.Duration
	doing     string // the step that began then

	workers     map[*modelGroup]*queueWorker
	created     int    // groups so far
	ruleVersion uint64 // version of the catalog that has the latest rule, or 0
	flooded     bool   // see [queueDriver.flood]
}

// playQueue runs the queue workload.
func (w *world) playQueue() {
	d := &queueDriver{w: w, plan: &w.plan.logs[0], mix: drawQueueMix(w.rng), workers: map[*modelGroup]*queueWorker{}}
	d.model.rule = keepUnmatched
	for range d.mix.steps {
		d.step()
	}
	w.heal()
	d.finish()
	d.compete()
	if w.settle(0) {
		w.auditReplicas()
	}
}

func (d *queueDriver) violate(format string, args ...any) {
	d.w.violate(format, args...)
	panic(unwind{})
}

// count adds one to a count of the run's result.
func (d *queueDriver) count(what string) { d.w.replication[what]++ }

// begin starts a step, which must end within queueStepTime.
func (d *queueDriver) begin(format string, args ...any) {
	d.began, d.doing = d.w.now, fmt.Sprintf(format, args...)
	d.w.logf("%s", d.doing)
}

const queueStepTime = 3 * drainTime

// now returns the true time (us).
func (d *queueDriver) now() int64 { return d.w.wall().UnixMicro() }

// waitFor runs events until done reports true, for at most a time. It stops at the very event, so that the
// next request can overtake the scans and compactions that this one has started.
func (d *queueDriver) waitFor(most time.Duration, done func() bool) bool {
	w := d.w
	for end := w.now + most; ; w.fire(w.queue.pop()) {
		switch {
		case len(w.found) > 0:
			panic(unwind{})
		case w.steps >= maxSteps || w.now > d.began+queueStepTime:
			d.violate("liveness: %q has not ended after %d steps", d.doing, w.steps)
		case done():
			return true
		case w.queue.len() == 0 || w.queue.first().at > end:
			w.now = max(w.now, end)
			return false
		}
	}
}

func (d *queueDriver) sleep(t time.Duration) { d.waitFor(t, func() bool { return false }) }

// awaitLeader waits until a leader serves the queue. A new one has no claims and no consumers.
func (d *queueDriver) awaitLeader() {
	var p *process
	var s *host.Shard
	if !d.waitFor(drainTime, func() bool {
		p, s = d.w.leading(d.plan)
		return s != nil
	}) {
		d.violate("liveness: %s has no leader", d.plan.Name)
	}
	if s == d.shard {
		return
	}
	d.proc, d.shard = p, s
	d.indexed, d.knowsRule = false, false
	for _, g := range d.model.groups {
		d.forgetWorker(g)
	}
}

// replaced reports whether another leader serves the queue.
func (d *queueDriver) replaced() bool {
	_, s := d.w.leading(d.plan)
	return s != nil && s != d.shard
}

// errNoResponse stands for the response of a leader that was replaced.
var errNoResponse = code.New(code.Unavailable, "the leader was replaced before it responded")

// exchange calls send with the leader's shard, and waits for the response.
func (d *queueDriver) exchange(send func(s *host.Shard, to host.Func) *code.Error) shard.Answer {
	p := d.proc
	a, responded := shard.Answer{Err: errNoResponse}, false
	to := func(response shard.Answer) {
		if !p.dead { // else it is the rest of a step that reached no disk
			a, responded = response, true
		}
	}
	if refused := send(d.shard, to); refused != nil {
		return shard.Answer{Err: refused}
	}
	p.wake(d.shard)
	if !d.waitFor(drainTime, func() bool { return responded || d.replaced() }) {
		d.violate("liveness: %q got no response", d.doing)
	}
	if a.Err != nil {
		d.w.debugf("%s: %v", d.doing, a.Err)
	}
	return a
}

// post sends an event to the leader that [queueDriver.awaitLeader] has found.
func (d *queueDriver) post(event func(to any) shard.Event) shard.Answer {
	return d.exchange(func(s *host.Shard, to host.Func) *code.Error { return s.Post(event(to), to) })
}

// ask repeats a request that changes nothing until it has a result.
func (d *queueDriver) ask(event func(to any) shard.Event) shard.Answer {
	for {
		d.awaitLeader()
		if a := d.post(event); a.Err == nil || isFinal(a.Err) {
			return a
		}
		d.backOff()
	}
}

// isFinal reports whether an error is a request's result, rather than the effect of a fault.
func isFinal(err *code.Error) bool {
	return err.Code == code.NotFound || err.Code == code.Conflict || err.Code == code.BadRequest || err.Code == code.OutOfRange
}

func (d *queueDriver) backOff() { d.sleep(d.w.between(0, max(d.w.now-d.began, time.Millisecond)/2)) }

// succeeded reports whether a change is known to have taken effect. The model permits every change that
// the driver sends, so a refusal is a violation.
func (d *queueDriver) succeeded(a shard.Answer) bool {
	switch {
	case a.Err == nil:
		return true
	case isFinal(a.Err):
		d.violate("%q is refused: %v", d.doing, a.Err)
	case a.Err.Code != code.Opening: // a rollback need not restore the claims that the change has ended
		d.count("requests without a result")
		for _, g := range d.model.groups {
			d.leave(g)
		}
	}
	d.backOff()
	return false
}

// change repeats an idempotent request until it succeeds.
func (d *queueDriver) change(event func(to any) shard.Event) shard.Answer {
	for {
		d.awaitLeader()
		d.w.failNextWrite(12)
		if a := d.post(event); d.succeeded(a) {
			return a
		}
	}
}

// commandEvent gives a command its ID. Each call of the result repeats the command.
func (d *queueDriver) commandEvent(x group.Command) func(to any) shard.Event {
	binary.LittleEndian.PutUint64(x.ID[:], d.w.unique())
	return func(to any) shard.Event {
		x.To = to
		return &shard.GroupCommand{Command: x}
	}
}

func (d *queueDriver) command(x group.Command) *group.Done { return d.change(d.commandEvent(x)).Done }

// publishReplier passes the response to a publish on.
type publishReplier host.Func

func (f publishReplier) Answer(_ *host.Request, ack shard.Ack, err *code.Error) bool {
	f(shard.Answer{Ack: ack, Err: err})
	return true
}

func (publishReplier) Flush() {}

// publish sends records once. They are calls unless call is nil.
func (d *queueDriver) publish(records []batch.Record, call *group.CallSettings) shard.Answer {
	builder := batch.NewBuilder(batch.Limits{})
	for _, r := range records {
		if err := builder.Add(r); err != nil {
			d.violate("build: %v", err)
		}
	}
	encoded, err := builder.Build(0, 0, batch.None)
	if err != nil {
		d.violate("build: %v", err)
	}
	buffer := append(make([]byte, host.HeadRoom, host.HeadRoom+len(encoded)), encoded...)
	d.awaitRule()
	d.w.failNextWrite(30)
	return d.exchange(func(s *host.Shard, to host.Func) *code.Error {
		r := &host.Request{Buffer: buffer, Head: host.HeadRoom, Lane: publishReplier(to)}
		r.Publish = ingress.ShardPublish(&wire.Publish{}, buffer[host.HeadRoom:], d.w.wall)
		r.Publish.To, r.Publish.Call = r, call
		return s.Submit(r)
	})
}

// trim deletes the messages before an offset, as the broker's Trim does.
func (d *queueDriver) trim(before uint64) (repeated bool) {
	for {
		d.awaitLeader()
		var sequence uint64
		var err error
		if before > d.shard.View().Start.Offset {
			d.proc.atomically(func() { sequence, err = d.shard.Find(before) })
		}
		if err != nil { // an injected fault
			d.backOff()
			continue
		}
		d.w.failNextWrite(12)
		if d.succeeded(d.post(func(to any) shard.Event { return &shard.Trim{Offset: before, Sequence: sequence, To: to} })) {
			return repeated
		}
		repeated = true
	}
}

// Kinds of faults that the queue workload injects. None destroys data or moves a clock, so the model stays exact.
var (
	queueFaultKinds = []string{
		kill, killAt, powerCut, powerCutAt, stop, pause, slowDisk, diskFull, writeFails, shortWrite, flushFails, createFail, removeFail, readFails,
	}
	queueClusterFaultKinds = []string{blackout, isolate, partition, breakPeers, hungDisk, handOver, move}
)

// scheduleFault injects a fault during the next few requests.
func (d *queueDriver) scheduleFault() {
	w, kinds := d.w, queueFaultKinds
	if w.plan.replicated() && w.chance(2) {
		kinds = queueClusterFaultKinds
	}
	kind := oneOf(w.rng, kinds...)
	w.after(w.between(0, 3*w.plan.flush), "fault", func() { w.inject(kind, w.victim()) })
}
