// SPDX-License-Identifier: Apache-2.0

package load

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"
)

const (
	// defaultGrace is how long a run may stall before it abandons the messages in flight. It allows
	// for a recovery, flush or election, without letting the benchmark hang.
	defaultGrace = 30 * time.Second
	// hurriedGrace is the same once the run was interrupted.
	hurriedGrace = 3 * time.Second
	// overtime is how late a schedule may be at its end and still be sent in full, so that a busy
	// machine is not mistaken for a system that cannot keep up.
	overtime = time.Second
	tick     = 250 * time.Millisecond
	// maxErrors ends a run that only fails.
	maxErrors = 1000
)

var (
	errStalled = errors.New("the run stopped making progress")
	errTooMany = errors.New("too many errors")
	errTwice   = errors.New("the adapter reported messages more than once")
	errOver    = errors.New("the phase is over")
)

// Options holds the settings of a run that do not affect the measurement.
type Options struct {
	// ServerPID is the process whose CPU and memory use is reported; 0 for none.
	ServerPID int
	// Progress is called about four times a second, from a goroutine of the run's own.
	Progress func(Progress)
	// Grace is how long a run may stall before it abandons the messages in flight. Default 30 s.
	Grace time.Duration
	// BeforeReplay, if set, is called once the records of [Sub] are stored. Its time is not measured.
	BeforeReplay func(context.Context) error

	sleeper func(context.Context) sleeper // for tests in virtual time
}

// run is one run. Its counters restart with each phase. Nothing is in flight between phases.
type run struct {
	sys   System
	kv    KV    // nil for a system without keys
	queue Queue // nil for a system without queues
	spec  Spec
	o     Options
	clock clock

	windows []*window // one for each client, or one for all of them
	clients []*client
	acks    recorders // nil while acknowledgements are not timed

	subscriptions []io.Closer
	deliveries    recorders

	keys      *keys
	revisions *revisions // nil unless the workload is Watch
	preparing bool       // loading, at full speed, the data for Sub, Get or Work

	delivered atomic.Int64

	acked  atomic.Int64 // acknowledged, in this phase
	errors atomic.Int64
	// Acknowledged or failed, in all phases: a watcher may get a message before its publisher gets
	// the acknowledgement.
	told      atomic.Int64
	submitted int64 // messages submitted by closed publishers
	first     atomic.Pointer[error]
	fatal     atomic.Pointer[error] // a subscription ended
	ends      atomic.Pointer[ends]
}

// Run fills in and validates the spec, then drives the system and measures it. If ctx ends, Run
// returns the partial result, marked as interrupted, and no error. An error means that there is no
// usable result.
func Run(ctx context.Context, sys System, spec Spec, o Options) (*Result, error) {
	spec.Fill()
	if err := spec.Validate(); err != nil {
		return nil, err
	}
	if o.Progress == nil {
		o.Progress = func(Progress) {}
	}
	if o.Grace <= 0 {
		o.Grace = defaultGrace
	}
	if o.sleeper == nil {
		o.sleeper = newSleeper
	}
	r := &run{sys: sys, spec: spec, o: o, clock: newClock()}
	if err := r.takeKeys(); err != nil {
		return nil, fmt.Errorf("%s: %w", spec.Workload, err)
	}
	defer r.close()
	var res *Result
	var err error
	switch spec.Workload {
	case Sub:
		res, err = r.replay(ctx)
	case Fanout:
		res, err = r.fanout(ctx)
	case Pub, Latency:
		res, err = r.publish(ctx)
	case Put:
		res, err = r.put(ctx)
	case Get:
		res, err = r.get(ctx)
	case Watch:
		res, err = r.watchAll(ctx)
	case Work:
		res, err = r.work(ctx)
	case Handle:
		res, err = r.handle(ctx)
	}
	if err == nil {
		err = r.closeClients()
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", spec.Workload, err)
	}
	res.Spec = spec
	return res, nil
}

// takeKeys checks that the system supports the workload.
func (r *run) takeKeys() error {
	switch s := r.sys.(type) {
	case keyed:
		r.kv = s.KV
	case queued:
		r.queue = s.Queue
	}
	w := r.spec.Workload
	switch {
	case w.HasKeys() && r.kv == nil:
		return errNeedsKV
	case w.HasQueue() && r.queue == nil:
		return errNeedsQueue
	case !w.HasKeys() && r.kv != nil, !w.HasQueue() && r.queue != nil:
		return errNeedsStream
	case r.spec.Keys > 0:
		r.keys = newKeys(r.spec.Keys, r.spec.KeySize)
	}
	return nil
}

func (r *run) close() {
	for _, s := range r.subscriptions {
		_ = s.Close() // it has done its work
	}
	_ = r.closeClients()
}

// closeClients closes the publishers, which reports all their messages, and checks the count.
func (r *run) closeClients() error {
	for _, c := range r.clients {
		_ = c.publisher.Close() // it has done its work
		r.submitted += c.before + c.sent
	}
	r.clients = nil
	if told := r.told.Load(); told > r.submitted {
		return fmt.Errorf("%w: %d sent, %d reported", errTwice, r.submitted, told)
	}
	return nil
}

// publish runs Pub and Latency, and the measured part of Put and Get.
func (r *run) publish(ctx context.Context) (*Result, error) {
	if err := r.openClients(ctx); err != nil {
		return nil, err
	}
	r.acks = newRecorders(len(r.clients))
	of := map[bool]LatencyOf{false: AckSent, true: AckScheduled}
	if r.spec.Workload == Get {
		of = map[bool]LatencyOf{false: AnswerSent, true: AnswerScheduled}
	}
	return r.measure(ctx, func() (int64, *Quantiles) { return r.acked.Load(), r.acks.quantiles(of[r.spec.Rate > 0]) }, r.acks)
}

// fanout publishes while subscribers receive. A message is in flight until all of them have it, so
// no system is driven into dropping messages and none can hide a backlog.
func (r *run) fanout(ctx context.Context) (*Result, error) {
	shared := newWindow(r.spec.Clients * r.spec.InFlight)
	r.windows = []*window{shared}
	r.deliveries = newRecorders(r.spec.Subscribers)
	each := int64(r.spec.Subscribers)
	for i := range r.spec.Subscribers {
		rec := &receiver{clock: r.clock, recorder: r.deliveries.of(i)}
		if err := r.subscribe(ctx, i, false, func(msg []byte) {
			rec.receive(msg)
			// Deliveries to all of them count as one message, in whatever order they come.
			if r.delivered.Add(1)%each == 0 {
				shared.give(1)
			}
		}); err != nil {
			return nil, err
		}
	}
	return r.measureDeliveries(ctx, DeliverySent, DeliveryScheduled)
}

// measureDeliveries opens the clients, and measures what the receivers get from them. The latency is
// called scheduled at a fixed rate, and sent otherwise.
func (r *run) measureDeliveries(ctx context.Context, sent, scheduled LatencyOf) (*Result, error) {
	if err := r.openClients(ctx); err != nil {
		return nil, err
	}
	of := sent
	if r.spec.Rate > 0 {
		of = scheduled
	}
	return r.measure(ctx, func() (int64, *Quantiles) { return r.delivered.Load(), r.deliveries.quantiles(of) }, r.deliveries)
}

// measure warms up and then measures. counted returns the count and latencies.
func (r *run) measure(ctx context.Context, counted func() (int64, *Quantiles), recs recorders) (*Result, error) {
	if r.spec.Warmup > 0 {
		out := r.phase(ctx, "warming up", 0, r.spec.Warmup)
		if out.err != nil {
			return nil, fmt.Errorf("warming up: %w", out.err)
		}
		if n := r.errors.Load(); n > 0 && r.acked.Load() == 0 {
			return nil, fmt.Errorf("warming up: all of %d messages failed: %w", n, *r.first.Load())
		}
		recs.reset()
	}
	m := newMeter(r.o.ServerPID)
	out := r.phase(ctx, "measuring", r.spec.Messages, r.spec.Duration, m.look)
	res := &Result{Seconds: out.seconds, Missing: out.missing, Unsent: out.unsent, Interrupted: out.interrupted}
	res.Messages, res.Latency = counted()
	r.finish(res, m)
	if out.err != nil {
		if res.Messages == 0 || r.fatal.Load() != nil {
			return nil, r.because(out.err)
		}
		if res.FirstError == "" {
			res.FirstError = out.err.Error()
		}
	}
	return res, nil
}

// finish fills in the result fields common to all workloads.
func (r *run) finish(res *Result, m *meter) {
	m.stop(res)
	res.Bytes = res.Messages * int64(r.spec.Size)
	if res.Seconds > 0 {
		res.Rate = float64(res.Messages) / res.Seconds
	}
	res.Errors = r.errors.Load()
	if first := r.first.Load(); first != nil {
		res.FirstError = (*first).Error()
	}
}

// because adds the first message error to the error that ended the run.
func (r *run) because(err error) error {
	if f := r.fatal.Load(); f != nil {
		return *f
	}
	if f := r.first.Load(); f != nil {
		return fmt.Errorf("%w; the first of %d errors: %w", err, r.errors.Load(), *f)
	}
	return err
}
