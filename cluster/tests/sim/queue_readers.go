// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/client/simulate"
	"margay.dev/wire/code"
)

// This file has the applications that read from a [currentClient].

// readerStyle is how an application takes its jobs.
type readerStyle uint8

const (
	// handlerPool asks for a job whenever a handler is free, as the client's Handle does.
	handlerPool readerStyle = iota
	// batchLoop collects jobs until its batch is full or its patience ends. It asks for no more until all have finished.
	batchLoop
	// relay takes every job at once and requests the starts itself, as a gateway and its worker do.
	relay
)

// relayPatience is how long a [relay] waits for the response to a start.
const relayPatience = 300 * time.Millisecond

// readerKind is the part of a [competitorKind] that only the sharded workload varies.
type readerKind struct {
	style       readerStyle
	undeclared  bool          // a loop declares a concurrency of one
	patience    time.Duration // how long a loop waits for the rest of a batch
	startWindow int           // a relay's fixed start window
	declines    bool          // a relay declines suspects, unless its predecessor has just done so
	bytes       int64         // the limit of the buffer
	maxSettling int           // 0 for the default
}

// drawReader varies the worker's application and its limits.
func (k *competitorKind) drawReader(rng *rand.Rand) {
	k.style = oneOf(rng, handlerPool, handlerPool, batchLoop, relay)
	k.bytes = oneOf[int64](rng, k.bytes, 2<<10)
	k.maxSettling = oneOf(rng, 0, 0, 0, 3)
	switch k.style {
	case handlerPool:
	case batchLoop:
		k.handlers, k.credit = k.handlers+4, k.credit+4
		k.undeclared = rng.IntN(2) == 0
		k.patience = oneOf(rng, 0, time.Millisecond, 50*time.Millisecond)
	case relay:
		k.startWindow = oneOf(rng, 0, k.handlers)
		k.declines = rng.IntN(2) == 0
	}
}

// concurrency returns the concurrency that the worker declares.
func (k *competitorKind) concurrency() int {
	if k.undeclared {
		return 1
	}
	return k.handlers
}

// readerState is the application's state besides its running jobs.
type readerState struct {
	readers  int           // readers that wait for a job
	pulledAt time.Duration // when one last asked for a job

	collected []*heldJob // the running jobs of a loop's incomplete batch
	collectBy time.Time  // when the loop stops waiting for more

	relayed []*heldJob // the jobs that a relay has taken and not started
}

// held returns the jobs that the application has received and not settled.
func (x *currentClient) held() []*heldJob { return slices.Concat(x.running, x.relayed) }

// pull returns the core's next job, or nil.
func (x *currentClient) pull() *heldJob {
	x.pulledAt = x.w.now
	claim, record := new(simulate.Claim), new(simulate.Record)
	if !x.core.Pull(x.w.wall(), claim, record) {
		return nil
	}
	h := x.jobOf(claim)
	h.claim = claim
	x.stopWaiting(h)
	x.c.report(x.checkPull(h))
	x.c.report(x.checkRecord(h, record))
	if x.c.sharded() {
		x.extender.set(x.w.wall().Add(extensionTick))
	}
	return h
}

// wait lets one more reader wait for a job.
func (x *currentClient) wait() {
	x.readers++
	for _, l := range x.lanes {
		l.mostFree = max(l.mostFree, x.handlers-len(x.running))
		if l.wantedAt == 0 {
			l.wantedAt = x.w.steps
		}
	}
	x.reader.set(x.core.BeginWait(x.w.wall()))
	if len(x.waiting) > 0 { // its start may be queued
		x.c.aim(x.waiting[0].session.lane, commonStep, x.c.endShard, x.c.slowLane)
	}
}

func (x *currentClient) feedHandlers() {
	for len(x.running) < x.handlers {
		h := x.pull()
		if h == nil {
			break
		}
		x.start(h)
		x.process(h)
	}
	for len(x.running)+x.readers < x.handlers {
		x.wait()
	}
}

func (x *currentClient) collectBatch() {
	if len(x.running) > 0 && len(x.collected) == 0 { // the previous batch has not finished
		return
	}
	for len(x.running) < x.handlers {
		h := x.pull()
		if h == nil {
			break
		}
		if len(x.collected) == 0 {
			x.collectBy = x.w.wall().Add(x.patience)
		}
		x.start(h)
		x.collected = append(x.collected, h)
	}
	if len(x.running) < x.handlers {
		x.wait()
	}
	switch {
	case len(x.collected) == 0:
	case len(x.running) < x.handlers && x.w.wall().Before(x.collectBy):
		x.reader.set(x.collectBy)
	default:
		x.endWaits()
		x.processBatch()
	}
}

func (x *currentClient) endWaits() {
	for ; x.readers > 0; x.readers-- {
		x.core.EndWait()
	}
}

func (x *currentClient) processBatch() {
	if len(x.collected) > 1 {
		x.c.d.count("batches of a loop")
	}
	for _, h := range x.collected {
		x.process(h)
	}
	x.collected = nil
}

func (x *currentClient) relayJobs() {
	for h := x.pull(); h != nil; h = x.pull() {
		x.relayed = append(x.relayed, h)
	}
	x.wait()
	for _, h := range slices.Clone(x.relayed) {
		if x.tooLate(h) {
			x.dropRelayed(h)
		}
	}
	// The first jobs have a handler each. One that awaits its start keeps that handler.
	for _, h := range slices.Clone(x.relayed[:min(x.handlers-len(x.running), len(x.relayed))]) {
		switch {
		case !h.claim.Prefetched():
			x.relayed = without(x.relayed, h)
			x.start(h)
			x.process(h)
		case h.starting == nil:
			x.requestStart(h)
		}
	}
}

// tooLate reports whether a relay must not start a job any more.
func (x *currentClient) tooLate(h *heldJob) bool {
	now := x.w.wall()
	if x.session(h.session.d.shardID) != h.session { // without readings, the shard's time is not exact
		return true
	}
	if expires := h.claim.Expires(now); !expires.IsZero() && !expires.After(now) {
		return true
	}
	return h.claim.Deadline().Sub(now) < contestAckWait/4
}

// requestStart asks for the start of a relayed job, and drops the job unless that succeeds in time.
func (x *currentClient) requestStart(h *heldJob) {
	x.c.d.count("deferred starts")
	giveUp := func() {
		if slices.Contains(x.relayed, h) {
			x.dropRelayed(h)
			x.advance()
		}
	}
	h.starting = x.extend(h, false, func(err *code.Error) {
		if err != nil {
			x.after(0, giveUp)
		} else {
			x.WakeReader()
		}
	})
	x.after(oneOf(x.w.rng, x.linger/2, relayPatience, relayPatience, relayPatience), giveUp)
}

// dropRelayed releases a job that the relay has not started.
func (x *currentClient) dropRelayed(h *heldJob) {
	if h.starting != nil {
		h.starting.Withdraw()
		x.extending = without(x.extending, h)
		if h.withdrawn = !h.asked; h.withdrawn {
			x.c.d.count("withdrawn extensions")
		}
	}
	x.relayed = without(x.relayed, h)
	x.settle(h, group.Release)
}

// Declined closes the worker, whose successor accepts suspects.
func (x *currentClient) Declined() {
	if !x.declining {
		x.c.report(fmt.Errorf("%s declines a suspect without that option", x.name))
	}
	x.c.d.count("declined suspects")
	x.declined = true
	x.after(0, func() {
		if !x.closing {
			x.close()
		}
	})
}

func without(jobs []*heldJob, h *heldJob) []*heldJob {
	return slices.DeleteFunc(jobs, func(other *heldJob) bool { return other == h })
}
