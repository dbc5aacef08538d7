// SPDX-License-Identifier: Apache-2.0

package tierread

import (
	"context"
	"errors"
	"fmt"
	"time"

	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/storage/tier"
	"margay.dev/wire/code"
)

// Patience is how long a reader waits for the store before its client is told to try again.
const Patience = 10 * time.Second

// failurePause is the least time between a failed read of the store and the end of its subscription.
const failurePause = 2 * time.Second

// pendingError is the error of a read whose bytes are being fetched. Only [Await] and [Waiter] recognize
// it. To all other code it is a failure of the store, which a client retries.
type pendingError struct {
	name    tier.Name
	fetched context.Context //nolint:containedctx // only a signal: ends with the fetch
	quit    <-chan struct{} // closed when the shard ends
}

func (p *pendingError) Error() string {
	return fmt.Sprintf("object %s is still being fetched from the store", p.name)
}

// late returns the error for a reader that has stopped waiting. It is no [pendingError], so no outer
// caller waits again.
func (p *pendingError) late() *code.Error {
	return code.New(code.Unavailable, "read object %s: the store has not delivered it in time", p.name).Retry(retryDelay)
}

// Await calls read until it needs no more fetches. It waits for the store for at most [Patience] in all,
// and not beyond the end of ctx or of the shard. It ends job, which may be nil, before each wait. The
// caller must hold nothing else that other readers need, except inside read.
func Await[T any](ctx context.Context, job *historypool.Job, read func() (T, error)) (T, error) {
	var expired <-chan time.Time
	for {
		result, err := read()
		pending, ok := errors.AsType[*pendingError](err)
		if !ok {
			return result, err
		}
		if expired == nil {
			expired = time.After(Patience)
		}
		job.End()
		select {
		case <-pending.fetched.Done():
			job.Wait()
		case <-pending.quit:
			return result, code.New(code.Unavailable, "read object %s: the shard is closing", pending.name)
		case <-expired:
			return result, pending.late()
		case <-ctx.Done():
			return result, pending.late()
		}
	}
}

// Waiter waits for a fetch on behalf of a goroutine that has other work. It is not safe for concurrent
// use. The zero value waits for nothing, and a Waiter that is abandoned frees itself at its deadline.
type Waiter struct {
	pending *pendingError   // nil unless it waits for a fetch
	failure *code.Error     // nil unless it delays a failure
	over    context.Context //nolint:containedctx // only a signal: ends with the fetch, or at the deadline
	release context.CancelFunc
}

// Begin reports whether err is that of a read that needs a fetch. If so, wake is called once the fetch has
// ended or patience has passed. wake must not block.
func (w *Waiter) Begin(err error, patience time.Duration, wake func()) bool {
	pending, ok := errors.AsType[*pendingError](err)
	if !ok {
		return false
	}
	w.pending = pending
	w.over, w.release = context.WithTimeout(pending.fetched, patience)
	context.AfterFunc(w.over, wake)
	return true
}

// Delay reports whether err is a failure of the store. If so, wake is called after a pause, and
// [Waiter.Waiting] then returns the failure. Clients subscribe again at once if any shard has made progress,
// so the pause is what bounds their rate. The subscription's other shards are served meanwhile.
func (w *Waiter) Delay(err *code.Error, wake func()) bool {
	if failed, ok := errors.AsType[*storeError](err); !ok || failed.inline {
		return false
	}
	w.failure = err
	w.over, w.release = context.WithTimeout(context.Background(), failurePause)
	context.AfterFunc(w.over, wake)
	return true
}

// Waiting reports whether the read cannot be repeated yet. If the wait has ended at its deadline, it
// returns the error for the client, once.
func (w *Waiter) Waiting() (bool, *code.Error) {
	pending, failure := w.pending, w.failure
	if w.over == nil {
		return false, nil
	}
	if w.over.Err() == nil {
		return true, nil
	}
	w.release()
	*w = Waiter{}
	if pending != nil && pending.fetched.Err() == nil {
		return false, pending.late()
	}
	return false, failure
}
