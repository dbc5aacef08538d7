// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"context"
	"errors"
	"sync"
)

// senders owns the goroutines that send a cluster's merged requests.
type senders struct {
	start func(func(context.Context))
	close func() // cancels them and waits; no caller may be left
}

func newSenders() *senders {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	return &senders{
		start: func(f func(context.Context)) { running.Go(func() { f(ctx) }) },
		close: func() {
			cancel()
			running.Wait()
		},
	}
}

// Call is a request for one partition.
type Call[Q, R any] struct {
	route     Route
	request   Q
	abandoned <-chan struct{} // closed once the caller has left
	done      chan struct{}   // closed once result and err are set
	result    R
	err       error
}

func (c *Call[Q, R]) finish(result R, err error) {
	c.result, c.err = result, err
	close(c.done)
}

func (c *Call[Q, R]) fail(err error) { c.finish(c.result, err) }

// Wait returns the call's result.
func (c *Call[Q, R]) Wait(ctx context.Context) (result R, _ error) {
	select {
	case <-c.done:
		return c.result, c.err
	case <-ctx.Done():
		return result, context.Cause(ctx)
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// sender makes one request of calls for distinct partitions of a broker. It finishes the calls that have a
// result, and returns those to be sent again. All others fail, with the error if there is one.
type sender[Q, R any] func(ctx context.Context, broker int32, calls []*Call[Q, R]) (again []*Call[Q, R], _ error)

// batcher merges the calls that wait for the same broker. Its queues are bounded by the number of
// partitions, because each caller waits for its call.
type batcher[Q, R any] struct {
	senders  *senders
	inFlight int // the most requests to one broker
	maxCalls int // in one request
	send     sender[Q, R]

	mu      sync.Mutex
	brokers map[int32]*queue[Q, R]
}

type queue[Q, R any] struct {
	calls   []*Call[Q, R]
	senders int
}

func newBatcher[Q, R any](s *senders, inFlight, maxCalls int, send sender[Q, R]) *batcher[Q, R] {
	return &batcher[Q, R]{senders: s, inFlight: inFlight, maxCalls: maxCalls, send: send, brokers: map[int32]*queue[Q, R]{}}
}

// start queues a call. It is dropped if ctx ends before it is sent.
func (b *batcher[Q, R]) start(ctx context.Context, route Route, request Q) *Call[Q, R] {
	call := &Call[Q, R]{route: route, request: request, abandoned: ctx.Done(), done: make(chan struct{})}
	b.mu.Lock()
	defer b.mu.Unlock()
	q := b.brokers[route.leader]
	if q == nil {
		q = &queue[Q, R]{}
		b.brokers[route.leader] = q
	}
	q.calls = append(q.calls, call)
	if q.senders < b.inFlight {
		q.senders++
		b.senders.start(func(ctx context.Context) { b.drain(ctx, route.leader, q) })
	}
	return call
}

var errOmitted = errors.New("the response omits the partition")

func (b *batcher[Q, R]) drain(ctx context.Context, broker int32, q *queue[Q, R]) {
	for calls := b.take(q, nil); len(calls) > 0; {
		again, err := b.send(ctx, broker, calls)
		if err == nil {
			err = errOmitted
		}
		kept := make(map[*Call[Q, R]]bool, len(again))
		for _, call := range again {
			kept[call] = true
		}
		for _, call := range calls {
			if !kept[call] && !isClosed(call.done) {
				call.fail(err)
			}
		}
		calls = b.take(q, again)
	}
}

// take returns the calls of the next request. Those in again go first, so that a partition for which a
// response had no space is not starved. If there are none, the caller must stop sending.
func (b *batcher[Q, R]) take(q *queue[Q, R], again []*Call[Q, R]) (calls []*Call[Q, R]) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var left []*Call[Q, R]
	taken := map[Partition]bool{}
	for _, call := range append(again, q.calls...) {
		switch {
		case isClosed(call.abandoned):
			call.fail(context.Canceled)
		case len(calls) == b.maxCalls || taken[call.route.Partition]:
			left = append(left, call)
		default:
			taken[call.route.Partition] = true
			calls = append(calls, call)
		}
	}
	q.calls = left
	if len(calls) == 0 {
		q.senders--
	}
	return calls
}

// byTopic groups calls in the order of each topic's first call, and indexes them.
func byTopic[Q, R any](calls []*Call[Q, R]) (topics [][]*Call[Q, R], index map[Partition]*Call[Q, R]) {
	positions := map[string]int{}
	index = make(map[Partition]*Call[Q, R], len(calls))
	for _, call := range calls {
		i, known := positions[call.route.Topic]
		if !known {
			i = len(topics)
			positions[call.route.Topic] = i
			topics = append(topics, nil)
		}
		topics[i] = append(topics[i], call)
		index[call.route.Partition] = call
	}
	return topics, index
}

// claim removes a call from the index, so that a response which repeats a partition cannot finish it twice.
func claim[Q, R any](index map[Partition]*Call[Q, R], topic string, partition int32) *Call[Q, R] {
	p := Partition{topic, partition}
	defer delete(index, p)
	return index[p]
}
