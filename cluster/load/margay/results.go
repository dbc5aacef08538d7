// SPDX-License-Identifier: Apache-2.0

package margay

import (
	"context"
	"sync"

	"margay.dev/client"
	"margay.dev/cluster/load"
	"margay.dev/wire/wait"
)

// results tracks pending publishes or puts, with a lane for each shard. A shard responds in order.
type results struct {
	done    load.Done
	release func() // closes the client, unless others share it
	lanes   []*lane
	all     sync.WaitGroup
}

// lane holds one shard's pending messages. They complete in order, so one goroutine waits for the
// oldest.
type lane struct {
	key  []byte // routes to the shard; nil with a single shard, and for puts
	wake chan struct{}

	mu      sync.Mutex
	pending []pending // oldest first
	closed  bool
}

// pending is the messages of one batch with one stamp, which share an outcome.
type pending struct {
	future client.Future
	batch  <-chan struct{}
	at     int64
	n      int
}

// open adds a lane. Unless the caller waits for each response itself, a goroutine reports them.
func (a *results) open(key []byte, wait bool) {
	l := &lane{key: key, wake: make(chan struct{}, 1)}
	a.lanes = append(a.lanes, l)
	if !wait {
		a.all.Go(func() { a.reap(l) })
	}
}

// add appends a message, merging it with the others of its batch.
func (l *lane) add(f client.Future, at int64) {
	batch := f.Done()
	l.mu.Lock()
	if n := len(l.pending); n > 0 && l.pending[n-1].batch == batch && l.pending[n-1].at == at {
		l.pending[n-1].n++
		l.mu.Unlock()
		return
	}
	l.pending = append(l.pending, pending{future: f, batch: batch, at: at, n: 1})
	first := len(l.pending) == 1
	l.mu.Unlock()
	if first {
		wait.Signal(l.wake)
	}
}

// take returns the entries added since the last call, and reuses room as the next buffer. More
// messages of the last batch may be added later; they then need no further wait.
func (l *lane) take(spare []pending) (taken []pending, more bool) {
	for {
		l.mu.Lock()
		taken, closed := l.pending, l.closed
		if len(taken) > 0 {
			l.pending = spare[:0]
			l.mu.Unlock()
			return taken, true
		}
		l.mu.Unlock()
		if closed {
			return nil, false
		}
		<-l.wake
	}
}

// reap reports a lane's outcomes.
func (a *results) reap(l *lane) {
	var taken []pending
	for {
		var more bool
		if taken, more = l.take(taken); !more {
			return
		}
		for i := range taken {
			// Wait ends on a response, the delivery timeout or the client's Close.
			_, err := taken[i].future.Wait(context.Background())
			a.done(taken[i].at, taken[i].n, err)
			taken[i] = pending{}
		}
	}
}

// Close releases the client, and waits until all outcomes are reported. If it closes the client, the
// messages in flight fail.
func (a *results) Close() error {
	a.release()
	for _, l := range a.lanes {
		l.mu.Lock()
		l.closed = true
		l.mu.Unlock()
		wait.Signal(l.wake)
	}
	a.all.Wait()
	return nil
}
