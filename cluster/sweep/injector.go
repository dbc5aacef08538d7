// SPDX-License-Identifier: Apache-2.0

package sweep

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"margay.dev/cluster/internal/tap"
	"margay.dev/cluster/sweep/kafkatap"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	// revealDelay is how long a resumed process can use its held response before its connections end.
	revealDelay = 250 * time.Millisecond
	// blindRecovery is the time for a retry after a fault, if no lag shows an application's unfinished work.
	blindRecovery = 3 * time.Second
)

// plan is what one run of the test does.
type plan struct {
	fault fault
	known *profile // nil in the first trial
	// awaitLeases makes the run last until the leases that were held at the fault have expired.
	awaitLeases bool
}

// injector records the operations of a trial, and injects its fault.
type injector struct {
	plan
	userHold  time.Duration   // zero for the default
	maxOutage time.Duration   // zero for no limit
	node      control.Context // reaches the node directly; set before any command starts
	timeline  *timeline
	// ctx ends when the trial stops its applications. Operations then pass unobserved.
	ctx       context.Context //nolint:containedctx // only a signal
	cancel    context.CancelFunc
	injecting sync.WaitGroup

	mu        sync.Mutex
	seen      *profile
	observers []*observer // observers of the runs that have not failed
	matches   int         // occurrences of the fault's operation so far
	reached   bool
	downtime  downtime
	remedy    string    // what would have protected the operation from the fault
	ready     time.Time // when the --ready command succeeded; zero without one
	busy      int       // faults, restarts and rebalances in progress
	holding   bool      // the fault is in progress, or awaits its time
	recovery  time.Time // the earliest end of the trial after its fault
	activity  time.Time // time of the last sign of unfinished work
	testBegan time.Time // zero until then
}

func newInjector(ctx context.Context, p plan, hold time.Duration, events *timeline) *injector {
	in := &injector{plan: p, userHold: hold, timeline: events, seen: newProfile()}
	in.downtime.written = map[string]map[tap.DedupID]bool{}
	in.ctx, in.cancel = context.WithCancel(ctx)
	return in
}

// disarm ends a fault in progress, and prevents a later one.
func (in *injector) disarm() {
	in.mu.Lock()
	in.cancel() // under the lock, so that no fault begins during the wait
	in.mu.Unlock()
	in.injecting.Wait()
}

func (in *injector) hold(kafka bool) time.Duration {
	return cmp.Or(in.userHold, in.known.hold(in.fault, kafka))
}

// beBusy keeps the trial from ending until done is called.
func (in *injector) beBusy() (done func()) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.busy++
	return sync.OnceFunc(func() {
		in.mu.Lock()
		defer in.mu.Unlock()
		in.busy--
		in.activity = time.Now()
	})
}

// beginTest notes the start of the test, and schedules a crash at a time.
func (in *injector) beginTest() time.Time {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.testBegan = time.Now()
	in.seen.work.testing = true
	for _, o := range in.observers {
		in.seen.startTime = max(in.seen.startTime, o.timeToStart())
		if !o.connected.IsZero() {
			in.seen.early[o.program] = true
		}
		if len(o.readers) > 0 {
			in.seen.earlyReaders[o.program]++
		}
	}
	if in.fault.timed() && in.ctx.Err() == nil {
		in.holding = true
		in.injecting.Go(in.crashOnTime)
	}
	return in.testBegan
}

func (in *injector) endTest(took time.Duration) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.seen.testTime = took
	in.seen.work.tested = true
}

// crashOnTime kills the process of the fault's program that has worked last.
func (in *injector) crashOnTime() {
	defer in.endFault()
	if !wait.Sleep(in.ctx, in.fault.at) {
		return
	}
	var victim *observer
	in.mu.Lock()
	for _, o := range in.observers {
		running := !o.began.IsZero() && !o.finished
		if running && o.program == in.fault.program && (victim == nil || o.worked.After(victim.worked)) {
			victim = o
		}
	}
	in.reached = victim != nil
	in.mu.Unlock()
	if victim != nil {
		in.timeline.add(victim.name, "FAULT: %v", in.fault)
		victim.crash()
	}
}

// record counts an operation, and reports whether the caller must inject the fault and then call endFault.
func (in *injector) record(o *observer, e tap.Event) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if e.Upkeep {
		in.seen.addTTLs(e) // a pause must outlast a processor's locks
		return false
	}
	if in.ctx.Err() != nil {
		in.timeline.addOperation(o.name, withDetail(e.String(), e))
		return false
	}
	in.seen.add(o.program, e)
	in.noteIDs(e)
	in.timeline.addOperation(o.name, withDetail(fmt.Sprintf("%v #%d", e.Point, in.seen.counts[operation{o.program, e.Point}]), e))
	o.worked = time.Now()
	if !in.seen.work.mayBePeriodic(e) {
		in.activity = o.worked
		if !in.testBegan.IsZero() {
			in.seen.workTime = o.worked.Sub(in.testBegan)
		}
	}
	f := in.fault
	if f.occurrence == 0 || f.program != o.program || !f.names(e) || !f.action.suits(e) {
		return false
	}
	in.matches++
	if in.matches != f.occurrence {
		return false
	}
	in.reached = true
	in.holding = true
	in.injecting.Add(1)
	in.timeline.add(o.name, "FAULT: %s", withDetail(f.String(), e))
	if protects(e, f.action) {
		in.remedy = e.Remedy
	}
	return true
}

func withDetail(text string, e tap.Event) string {
	if e.Detail == "" {
		return text
	}
	return text + ": " + e.Detail
}

// protects reports whether the event's remedy is relevant to a fault.
func protects(e tap.Event, a action) bool {
	if e.Remedy == kafkatap.RemedyAcks { // every fault of such a produce loses it unnoticed
		return true
	}
	// A refusal stores nothing, and no setting prevents the repeat after a restart.
	return a != refuse && !a.kills()
}

func (in *injector) endFault() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.holding = false
	in.recovery = time.Now()
	in.activity = in.recovery
	switch {
	case in.awaitLeases:
		in.recovery = in.recovery.Add(max(in.known.leaseTTL+ttlMargin, blindRecovery))
	case !in.known.watchesLag():
		in.recovery = in.recovery.Add(blindRecovery)
	}
}

// inject injects the fault at an operation. It returns when the operation may proceed.
func (in *injector) inject(o *observer, e tap.Event) (d tap.Decision) {
	end := func() {
		in.endFault()
		in.injecting.Done()
	}
	switch in.fault.action {
	case crash:
		o.crash()
		d.Drop = true
		end()
	case outage, compact:
		restart := in.stopAll(o)
		go func() {
			defer end()
			defer restart()
			in.changeNode(e.Log)
		}()
		d.Drop = true
	case unknown:
		d.Unknown, d.Drop = !e.Kafka, e.Kafka // a Kafka client loses the response with its connection
		end()
	case refuse:
		d.Refuse = true
		end()
	case pause:
		resume, reveal := o.box.suspend()
		wait.Sleep(in.ctx, in.hold(e.Kafka))
		in.timeline.add(o.name, "resumes, and finds its connections lost")
		resume()
		go func() {
			defer end()
			wait.Sleep(in.ctx, revealDelay)
			reveal()
		}()
	case delay:
		over := make(chan struct{})
		go func() {
			defer end()
			wait.Sleep(in.ctx, in.hold(e.Kafka))
			in.timeline.add(o.name, "the delay ends")
			close(over)
		}()
		if e.Kind == tap.Deliver {
			d.Until = over
		} else {
			<-over
		}
	}
	return d
}
