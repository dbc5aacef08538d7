// SPDX-License-Identifier: Apache-2.0

package outbox

import "sync"

// initialWindow is how many bytes a round sends before its first acknowledgement. Its shards share them.
const initialWindow = 128 << 10

// window bounds the bytes that a round has in flight to one shard.
//
// Without it, a slow link would get more than it can transfer within [deliveryTimeout]. Those records would
// be stored after the round has abandoned them, and would delay their own repetition in each later round.
// The window grows by the acknowledged bytes. Beyond its initial size, it thus holds no more than the link
// has transferred within [startWithin].
type window struct {
	mu       sync.Mutex
	released sync.Cond
	limit    int
	inFlight int
}

func newWindow(limit int) *window {
	w := &window{limit: limit}
	w.released.L = &w.mu
	return w
}

// reserve waits until a row fits, or is the only one. The round's deadline bounds the wait, because it ends
// the publishes in flight.
func (w *window) reserve(r *row) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.inFlight > 0 && w.inFlight+r.size > w.limit {
		w.released.Wait()
	}
	w.inFlight += r.size
}

// release ends a row's reservation, once its state is set.
func (w *window) release(r *row) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.inFlight -= r.size
	if r.state == acknowledged {
		w.limit += r.size
	}
	w.released.Broadcast()
}
