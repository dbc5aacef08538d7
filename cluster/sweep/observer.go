// SPDX-License-Identifier: Apache-2.0

package sweep

import (
	"slices"
	"time"

	"margay.dev/cluster/internal/tap"
)

const (
	// The time that an application has to connect, if it did so before the first trial's test, if that
	// is not yet known, and if it did not.
	connectLimit      = 30 * time.Second
	firstConnectLimit = 10 * time.Second
	lazyConnectLimit  = 2 * time.Second
)

// observer follows one run of a command through its taps.
type observer struct {
	in      *injector
	name    string // the command's name in the timeline
	program int
	box     *sandbox
	started chan struct{} // closed once box is complete, or has failed to start

	// The injector's mutex guards the rest.
	began     time.Time // when the command was started
	connected time.Time // when it first connected
	reading   time.Time // when it first began to read
	worked    time.Time // the time of its last operation
	readers   map[tap.Reader]bool
	crashed   bool // the fault has killed it
	finished  bool // it has exited with success
}

// observe returns the observer of a run that is about to start. It waits while a fault keeps all applications down.
func (in *injector) observe(name string, program int, box *sandbox) *observer {
	o := &observer{in: in, name: name, program: program, box: box, started: make(chan struct{}), readers: map[tap.Reader]bool{}}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.awaitRestart()
	in.observers = append(in.observers, o)
	return o
}

// begin notes that the command has been started.
func (o *observer) begin() {
	o.in.mu.Lock()
	defer o.in.mu.Unlock()
	o.began = time.Now()
	close(o.started)
}

// abandon notes that the command could not be started.
func (o *observer) abandon() {
	o.end()
	close(o.started)
}

// finish notes that the command has succeeded.
func (o *observer) finish() {
	o.in.mu.Lock()
	defer o.in.mu.Unlock()
	o.finished = true
}

// end notes that the command has failed.
func (o *observer) end() {
	o.in.mu.Lock()
	defer o.in.mu.Unlock()
	o.in.observers = slices.DeleteFunc(o.in.observers, func(other *observer) bool { return other == o })
}

// hasCrashed reports whether the fault has killed the command.
func (o *observer) hasCrashed() bool {
	o.in.mu.Lock()
	defer o.in.mu.Unlock()
	return o.crashed
}

func (o *observer) hasConnected() bool {
	o.in.mu.Lock()
	defer o.in.mu.Unlock()
	return !o.connected.IsZero()
}

func (o *observer) crash() {
	o.in.mu.Lock()
	o.crashed = true
	o.in.mu.Unlock()
	o.box.kill()
}

// starting reports whether the command may still be about to begin its work. The caller holds the mutex.
func (o *observer) starting() bool {
	known := o.in.known
	waited := min(time.Since(o.began), time.Since(o.in.ready))
	switch {
	case o.finished || len(o.readers) > 0:
		return false
	case o.began.IsZero():
		return true
	case known != nil && o.in.countReaders(o.program) < known.earlyReaders[o.program]:
		// Not every process of a program reads: only a lock's waiters watch its key.
		return waited < known.startLimit()
	case !o.connected.IsZero():
		return time.Since(o.connected) < quiet // it may be one that never reads
	case known == nil:
		return waited < firstConnectLimit
	case known.early[o.program]:
		return waited < known.startLimit()
	}
	return waited < lazyConnectLimit
}

// countReaders returns how many of a program's processes have begun to read. The caller holds the mutex.
func (in *injector) countReaders(program int) (n int) {
	for _, o := range in.observers {
		if o.program == program && len(o.readers) > 0 {
			n++
		}
	}
	return n
}

// timeToStart returns how long the command took to read, or else to connect. The caller holds the mutex.
func (o *observer) timeToStart() time.Duration {
	if o.began.IsZero() {
		return 0
	}
	return max(0, o.connected.Sub(o.began), o.reading.Sub(o.began))
}

// Connected implements [tap.Observer].
func (o *observer) Connected() {
	o.in.mu.Lock()
	defer o.in.mu.Unlock()
	if o.connected.IsZero() {
		o.connected = time.Now()
		o.in.activity = o.connected
		o.in.seen.connected[o.program] = true
		o.in.timeline.add(o.name, "connects")
	}
}

// Reading implements [tap.Observer].
func (o *observer) Reading(r tap.Reader) {
	o.in.mu.Lock()
	defer o.in.mu.Unlock()
	if o.readers[r] {
		return
	}
	o.readers[r] = true
	o.in.activity = time.Now()
	if o.reading.IsZero() {
		o.reading = o.in.activity
	}
	if r.Log != "" {
		o.in.timeline.add(o.name, "reads as %s", describeReader(r))
	}
	if r.Kind != "" && o.in.ctx.Err() == nil {
		o.in.seen.readers[r] = true
	}
}

// Rebalancing implements [kafkatap.Observer].
func (o *observer) Rebalancing() (done func()) { return o.in.beBusy() }

// Note implements [kafkatap.Observer].
func (o *observer) Note(text string) { o.in.timeline.addOperation(o.name, text) }

// Intercept implements [tap.Observer].
func (o *observer) Intercept(e tap.Event) tap.Decision {
	<-o.started
	if !o.in.record(o, e) {
		return tap.Decision{}
	}
	return o.in.inject(o, e)
}
