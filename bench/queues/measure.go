// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"margay.dev/bench/internal/life"
	"margay.dev/bench/internal/proc"
	"margay.dev/bench/internal/program"
	"margay.dev/client"
	"margay.dev/cluster/load"
)

const (
	// stepWithin bounds a step. A longer one fails the run.
	stepWithin = 5 * time.Minute
	// window is the number of pushes in flight.
	window = 5000
	// ahead is the delay of the messages that keep waiting.
	ahead = time.Hour
	// dueAfter is the delay of the messages that become due.
	dueAfter = 2 * time.Second
	// rest is how long a node idles before it is measured.
	rest = 2 * time.Second
	// ackWait is longer than any step, so that nothing is redelivered.
	ackWait = time.Hour
	// numberSize is the size of the number at the start of each message.
	numberSize = 8
	// out is how many messages a consumer holds.
	out = 2000

	delayed, settled, workers = "delayed", "settled", "workers"
)

// measurer measures one node across its restarts.
type measurer struct {
	options
	node *life.Node
	r    Result
	base int64 // memory of an empty node
	// waiting is a consumer of the delayed messages. Without one, the group would not load them.
	waiting *client.Consumer
}

func (m *measurer) measure(ctx context.Context, progress io.Writer) (*Result, error) {
	m.r = Result{System: "margay, fsync always, " + m.Transport, Messages: m.messages, Size: m.size}
	err := life.RunSteps(ctx, progress, stepWithin+m.idle+m.due, []life.Step{
		{What: "measuring an empty node", Do: m.begin},
		{What: "pushing messages that are due in an hour", Do: m.delay},
		{What: "opening after a stop", Do: m.stopped},
		{What: "opening after a kill", Do: m.killed},
		{What: "delivering messages as they become due", Do: m.becomeDue},
		{What: "making groups", Do: m.makeGroups},
		{What: "working off", Do: m.before},
		{What: "settling every second message", Do: m.everySecond},
		{What: "consuming after the ranges", Do: m.behind},
		{What: "opening after a kill", Do: m.again},
		{What: "creating a group for each device", Do: m.makeFiltered},
		{What: "pushing to the devices", Do: m.pushToDevices},
		{What: "delaying messages between those of another group", Do: m.delayFiltered},
	})
	if err != nil {
		return nil, err
	}
	return &m.r, nil
}

func (m *measurer) queue(name string) *client.Queue { return m.node.Client.Queue(name) }

// make creates a queue with a group.
func (m *measurer) make(ctx context.Context, name string) error {
	if err := m.node.Queue(ctx, name); err != nil {
		return err
	}
	return m.group(ctx, name, workers)
}

func (m *measurer) group(ctx context.Context, queue, name string) error {
	return m.queue(queue).Group(name).Ensure(ctx, client.GroupConfig{AckWait: ackWait})
}

// push pushes n messages numbered from first.
func (m *measurer) push(ctx context.Context, queue string, first, n int, delay time.Duration) error {
	return m.pushEach(ctx, queue, n, func(i int) client.Record { return client.Record{Value: m.message(first + i), Delay: delay} })
}

// pushEach pushes n records, with a window of pushes in flight.
func (m *measurer) pushEach(ctx context.Context, queue string, n int, record func(i int) client.Record) error {
	q := m.queue(queue)
	under := make([]client.Future, 0, window)
	for i := range n {
		if len(under) == window {
			if err := awaitAll(ctx, under[:window/2]); err != nil {
				return err
			}
			under = under[:copy(under, under[window/2:])]
		}
		under = append(under, q.PushAsync(ctx, record(i)))
	}
	return awaitAll(ctx, under)
}

func awaitAll(ctx context.Context, futures []client.Future) error {
	for _, f := range futures {
		if _, err := f.Wait(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (m *measurer) message(number int) []byte {
	b := make([]byte, m.size)
	binary.LittleEndian.PutUint64(b, uint64(number))
	return b
}

func number(msg *client.Message) int {
	if len(msg.Value) < numberSize {
		return -1
	}
	return int(binary.LittleEndian.Uint64(msg.Value))
}

var errEnd = errors.New("the messages came to an end")

// consume receives n messages and stops.
func (m *measurer) consume(ctx context.Context, queue string, n, inFlight int, each func(*client.Message) error) error {
	g, err := m.queue(queue).Consume(ctx, workers, client.MaxInFlight(inFlight), client.MustExist())
	if err != nil {
		return err
	}
	defer g.Close()
	for msg, err := range g.Messages(ctx) {
		if err != nil {
			return err
		}
		if err := each(msg); err != nil {
			return err
		}
		if n--; n == 0 {
			return g.Flush(ctx)
		}
	}
	return errEnd
}

// watch returns the idle node's CPU use, in percent of one core.
func (m *measurer) watch(ctx context.Context) (float64, error) {
	if err := program.Sleep(ctx, rest); err != nil {
		return 0, err
	}
	cpu, begin := proc.CPU(m.node.PID()), time.Now()
	if err := program.Sleep(ctx, m.idle); err != nil {
		return 0, err
	}
	return 100 * float64(proc.CPU(m.node.PID())-cpu) / float64(time.Since(begin)), nil
}

// begin starts a node with empty queues.
func (m *measurer) begin(ctx context.Context) (err error) {
	for _, name := range []string{delayed, settled} {
		if err := m.make(ctx, name); err != nil {
			return err
		}
	}
	// Push some first, to exclude one-time allocations.
	if err := m.push(ctx, delayed, 0, 1000, ahead); err != nil {
		return err
	}
	if err := m.waitForDelayed(ctx); err != nil {
		return err
	}
	if m.r.EmptyCPU, err = m.watch(ctx); err != nil {
		return err
	}
	m.base, err = m.node.Held(ctx)
	return err
}

// waitForDelayed starts a consumer that would receive any message that becomes due.
func (m *measurer) waitForDelayed(ctx context.Context) (err error) {
	m.waiting, err = m.queue(delayed).Consume(ctx, workers, client.MaxInFlight(out), client.MustExist())
	return err
}

func (m *measurer) delay(ctx context.Context) error {
	begin := time.Now()
	if err := m.push(ctx, delayed, 0, m.messages, ahead); err != nil {
		return err
	}
	m.r.FillRate = float64(m.messages) / time.Since(begin).Seconds()
	after, err := m.node.Held(ctx)
	if err != nil {
		return err
	}
	m.r.DelayedBytes = float64(after-m.base) / float64(m.messages)
	m.r.DelayedCPU, err = m.watch(ctx)
	return err
}

func (m *measurer) stopped(ctx context.Context) error {
	m.node.Stop()
	took, err := m.open(ctx)
	if err != nil {
		return err
	}
	m.r.OpenStopped = took.Seconds()
	held, err := m.node.Held(ctx)
	m.r.DelayedReopened = float64(held-m.base) / float64(m.messages)
	return err
}

func (m *measurer) killed(ctx context.Context) error {
	if err := m.node.Kill(); err != nil {
		return err
	}
	took, err := m.open(ctx)
	m.r.Open = took.Seconds()
	return err
}

// fresh is the number of a message that is pushed to test delivery.
const fresh = 1 << 40

// open starts the node and times it until a new message is pushed and delivered.
func (m *measurer) open(ctx context.Context) (time.Duration, error) {
	begin := time.Now()
	if err := m.node.Start(ctx); err != nil {
		return 0, err
	}
	if err := m.push(ctx, delayed, fresh, 1, 0); err != nil {
		return 0, err
	}
	if err := m.waitForDelayed(ctx); err != nil {
		return 0, err
	}
	for msg, err := range m.waiting.Messages(ctx) {
		took := time.Since(begin)
		if err == nil && number(msg) != fresh {
			err = fmt.Errorf("message %d was delivered an hour early", number(msg))
		}
		if err == nil {
			err = msg.Ack(ctx)
		}
		return took, err
	}
	return 0, errEnd
}

// becomeDue pushes at a fixed rate, and times each delivery from when it is due.
func (m *measurer) becomeDue(ctx context.Context) error {
	n := max(1, int(m.rate*m.due.Seconds()))
	m.waiting.Close() // a different consumer takes the measurements
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	late := load.NewHistogram()
	var consumed error
	var consuming sync.WaitGroup
	consuming.Go(func() {
		consumed = m.consume(ctx, delayed, n, out, func(msg *client.Message) error {
			d := time.Since(msg.AppendTime.Add(msg.Delay))
			if d < 0 || msg.Delay != dueAfter {
				return fmt.Errorf("message %d with a delay of %v was delivered %v early", number(msg), msg.Delay, -d)
			}
			_ = late.RecordValue(int64(max(d, 1))) // it rejects values above ten minutes
			msg.AckAsync()
			return nil
		})
	})
	pushed := m.pushAtRate(ctx, n)
	if pushed != nil {
		cancel() // the remaining messages will not arrive
	}
	consuming.Wait()
	if err := errors.Join(pushed, consumed); err != nil {
		return err
	}
	m.r.Due, m.r.Late = n, load.QuantilesOf(late, load.DueHanded)
	m.r.LateP99 = m.r.Late.P99 / 1e3
	return nil
}

func (m *measurer) pushAtRate(ctx context.Context, n int) error {
	q, begin := m.queue(delayed), time.Now()
	under := make([]client.Future, 0, n)
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for len(under) < n {
		for due := int(time.Since(begin).Seconds() * m.rate); len(under) < min(due, n); {
			under = append(under, q.PushAsync(ctx, client.Record{Value: m.message(len(under)), Delay: dueAfter}))
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return awaitAll(ctx, under)
}
