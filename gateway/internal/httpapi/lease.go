// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"crypto/rand"
	"slices"
	"sync"
	"time"

	"margay.dev/client"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// expiryMargin is how long a lease outlasts its claims. Closing the consumer releases messages without
// counting an attempt, so the broker must have expired them first.
const expiryMargin = 5 * time.Second

// lease holds the claims of one receive between requests. Each receive has its own consumer, which
// stops receiving with the response, so no message waits at the gateway for a worker that is gone.
type lease struct {
	g        *Gateway
	session  *session
	log      string
	consumer *client.Consumer
	extended chan struct{} // signals a new deadline, which may be earlier

	key   retryKey
	retry uint64
	// abandon ends the lease, and releases its unsettled messages.
	abandon context.CancelFunc
	life    context.Context //nolint:containedctx // ends with abandon, or when the gateway stops
}

// receipt is a claimed message. Its key in Gateway.receipts has 128 random bits.
type receipt struct {
	lease   *lease
	message *client.Message
}

// openLease joins a group. The caller must call [lease.hold] before its request ends.
//
// A consumer isolates a suspect only from its own messages, and those of a busy worker belong to
// other leases. The lease of such a worker therefore declines suspects, and calls declined.
func openLease(ctx context.Context, c *call, in *receiveInput, declined func()) (*lease, error) {
	if err := c.g.addReader(); err != nil {
		return nil, err
	}
	window := in.Max
	if in.reportsStarts {
		window = min(in.StartWindow, in.Max)
	}
	opts := []client.ConsumeOption{
		client.MaxInFlight(in.Max), client.Concurrency(in.Max), client.ConsumeBuffer(maxPageBytes), client.ConsumerName(in.Worker),
		client.Internal.DeferStarts(window),
	}
	if !in.Create {
		opts = append(opts, client.MustExist())
	}
	if in.Busy {
		opts = append(opts, client.Internal.DeclineSuspects(declined))
	}
	consumer, err := c.session.queue(c.log).Consume(ctx, in.Group, opts...)
	if err != nil {
		c.g.removeReader()
		return nil, err
	}
	c.session.retain()
	l := &lease{
		g: c.g, session: c.session, log: c.log, consumer: consumer, extended: make(chan struct{}, 1),
		key: retryKey{c.log, in.Group, in.RetryKey}, retry: in.Retry,
	}
	l.life, l.abandon = context.WithCancel(c.g.stopping)
	c.g.retries.add(l) // only now, because joining has checked the caller's grant
	return l, nil
}

// ended returns why the lease can hold no messages, or nil if it can.
func (l *lease) ended() error {
	abandoned := l.life.Err() != nil // first, because a stop ends it too
	switch {
	case l.g.stopping.Err() != nil:
		return shuttingDown() // the request's wait ends a moment later, and the claims end with the gateway
	case abandoned:
		return code.New(code.Conflict, "receive: a request with the same retry_key and a higher retry has replaced this one")
	}
	return nil
}

// hold returns a receipt for each message, and ends the lease once all are settled or expired.
func (l *lease) hold(messages []*client.Message) []string {
	texts := make([]string, len(messages))
	for i, m := range messages {
		texts[i] = rand.Text()
		l.g.receipts.Store(texts[i], &receipt{l, m})
	}
	l.g.running.Go(func() {
		defer l.abandon()
		l.awaitExpiry(l.life, messages)
	})
	l.g.running.Go(func() {
		defer l.abandon()
		_ = l.consumer.Drain(l.life) // each settlement has reported its own result
		l.g.retries.remove(l)
		for _, text := range texts {
			l.g.receipts.Delete(text)
		}
		l.session.release(nil)
		l.g.removeReader()
	})
	return texts
}

func (l *lease) awaitExpiry(ctx context.Context, messages []*client.Message) {
	for {
		var left time.Duration
		for _, m := range messages {
			left = max(left, time.Until(m.Deadline())+expiryMargin)
		}
		if left == 0 {
			return
		}
		if !wait.SleepOrWake(ctx, left, l.extended) {
			return
		}
	}
}

// extendWhileSending extends the claims until the caller calls stop. A worker cannot do that before it
// has read the receipts, which on a slow link may take longer than the ack wait. If the worker stops
// reading, the response ends after the stall timeout, and the extensions with it.
//
// An extension starts a prefetched message, so those are left to expire. The first message is the
// exception, or such a link would never deliver one.
func (l *lease) extendWhileSending(ctx context.Context, messages []*client.Message) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	l.g.running.Go(func() {
		for len(messages) > 0 && wait.Sleep(ctx, l.consumer.AckWait()/4) {
			var extensions sync.WaitGroup
			for i, m := range messages {
				if i > 0 && client.Internal.Prefetched(m) {
					continue
				}
				extensions.Go(func() { _ = m.Extend(ctx, 0) }) // the settlement reports a lost claim
			}
			extensions.Wait()
		}
	})
	return cancel
}

// extend extends the claim, and the lease with it.
func (r *receipt) extend(ctx context.Context, by time.Duration) error {
	err := r.message.Extend(ctx, by)
	wait.Signal(r.lease.extended)
	return err
}

// findReceipt returns the receipt in the path, if the caller may use it.
func findReceipt(ctx context.Context, c *call, in *ReceiptPath) (*receipt, error) {
	r, err := c.receipt(in.Group, in.Receipt)
	if err == nil {
		err = c.authorizeBorrowed(ctx, r)
	}
	return r, err
}

func (c *call) receipt(group, text string) (*receipt, error) {
	found, _ := c.g.receipts.Load(text)
	r, ok := found.(*receipt)
	if !ok || r.lease.log != c.log || r.lease.consumer.Group() != group {
		return nil, code.New(code.NoLongerOwner, "the receipt is unknown: it was used, has expired, or is from another gateway")
	}
	return r, nil
}

// authorizeBorrowed checks the caller's grant if another credential received one of the messages, as
// before a token's renewal. It asks only the shards of those messages, so that a shard that is down
// does not fail the settlements of the others. Nil receipts are skipped.
func (c *call) authorizeBorrowed(ctx context.Context, receipts ...*receipt) error {
	var shards []uint32
	for _, r := range receipts {
		if r != nil && r.lease.session.key != c.session.key {
			shards = append(shards, r.message.Shard)
		}
	}
	if len(shards) == 0 {
		return nil
	}
	return client.Internal.CheckGrant(ctx, c.session.queue(c.log), shards...)
}

// A claim that ends unsettled costs an attempt exactly if its broker knows the message as started (Q2).
//
//   - A worker that sends start_window gets prefetched messages, and extends each before it starts it.
//   - Any other worker may start a message as soon as it has it. The gateway therefore extends the
//     prefetched ones before it responds.

// maxStartWait is how long a receive waits for its extensions, so that a shard that is down does not
// hold back the messages of the others.
const maxStartWait = 3 * time.Second

// mostStarted returns how many messages of a response may be started ones. Each broker is told the whole window,
// because any of them may have all the messages. Together they can exceed it.
func (in *receiveInput) mostStarted() int {
	if !in.reportsStarts {
		return in.Max
	}
	// A suspect is always started.
	return max(in.StartWindow, 1)
}

// startAll returns the messages that are started, or that it can start. It releases the others.
// It fails if the request ends meanwhile.
func startAll(request context.Context, messages []*client.Message) ([]*client.Message, error) {
	ctx, cancel := context.WithTimeout(request, maxStartWait)
	defer cancel()
	var extensions sync.WaitGroup
	for _, m := range messages {
		if !client.Internal.Prefetched(m) {
			continue
		}
		extensions.Go(func() {
			if m.Extend(ctx, 0) != nil {
				_ = m.Release(ctx) // the extension may yet take effect; the release outlasts ctx
			}
		})
	}
	extensions.Wait()
	if request.Err() != nil {
		return nil, code.New(code.Cancelled, "the receive was interrupted").WithClass(code.ClassRefused)
	}
	return slices.DeleteFunc(slices.Clone(messages), (*client.Message).Settled), nil
}

// A message that counts as started loses an attempt if its claim expires, although the worker may never
// have begun it. A lease therefore releases a message if it knows that the worker cannot have:
//
//   - The response could not be sent.
//   - The worker repeats the receive, so it has not got the response.

// Retrying holds the parameters by which a receive replaces those whose responses were lost.
type Retrying struct {
	RetryKey string `query:"retry_key" minLength:"16" maxLength:"64" doc:"A random text. Keep it until a receive succeeds, and then choose a new one"`
	Retry    uint64 `query:"retry" doc:"With retry_key: a rising number. The messages of a receive with a lower one are released"`
}

// retryKey names a receive and its retries.
type retryKey struct{ log, group, secret string }

// retries holds the latest lease of each key. It is safe for concurrent use.
type retries struct {
	mu     sync.Mutex
	latest map[retryKey]*lease
}

// add abandons the earlier of l and the lease that has its key. A proxy can reorder requests, so
// that may be l.
func (r *retries) add(l *lease) {
	if l.key.secret == "" {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch other := r.latest[l.key]; {
	case other == nil:
	case other.retry < l.retry:
		other.abandon()
	case other.retry > l.retry:
		l.abandon()
		return
	default: // a proxy has sent the request twice, and the worker may get either response
	}
	if r.latest == nil {
		r.latest = map[retryKey]*lease{}
	}
	r.latest[l.key] = l
}

func (r *retries) remove(l *lease) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.latest[l.key] == l {
		delete(r.latest, l.key)
	}
}
