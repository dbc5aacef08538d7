// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"margay.dev/client/internal/prefetch"
	"margay.dev/client/internal/settle"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

// Internal has the options and calls that only Margay's own servers, commands and tests need. It is
// not an API: it changes freely between releases.
var Internal hook

// hook is unexported so that the package's documentation leaves out its methods.
type hook struct{}

// Connect is [Connect] for Margay's own servers, commands and benchmarks. They report failures themselves, and
// [slog.Default] is not theirs, so the client logs nothing unless opts has [WithLogger].
func (hook) Connect(ctx context.Context, address string, opts ...Option) (*Client, error) {
	return Connect(ctx, address, append([]Option{WithLogger(slog.New(slog.DiscardHandler))}, opts...)...)
}

// WithLocalBroker connects to a broker in the same process with dial, instead of over the network.
// The addresses, as host:port, are all those by which seeds and routes name that broker. It exists
// for a node's own gateway.
func (hook) WithLocalBroker(dial func(context.Context) (session.Conn, error), addresses ...string) Option {
	return option(func(c *config) {
		c.local = map[string]func(context.Context) (session.Conn, error){}
		for _, address := range addresses {
			c.local[address] = dial
		}
	})
}

// WithRand takes producer ids, retry jitter and the first shard from rng. The caller must not use
// rng afterwards.
func (hook) WithRand(rng *rand.Rand) Option {
	return option(func(c *config) { c.rng = rng })
}

// WithWallClock replaces the wall clock by which the holder of a lock notices a suspension.
func (hook) WithWallClock(now func() time.Time) Option {
	return option(func(c *config) { c.now = now })
}

// WithMemberObserver sets a function that receives the URLs of the instances and the addresses of the
// brokers, whenever a cluster of joined nodes exchanges the API key. A program can save them for its
// next start. The function delays the exchange, so it must not block.
func (hook) WithMemberObserver(observe func(instances, brokers []string)) Option {
	return option(func(c *config) { c.onMembers = observe })
}

// Brokers returns the addresses of the cluster's brokers, in the form that [Connect] takes. A connected
// client keeps them current. It returns none for a single node.
func (hook) Brokers(c *Client) []string { return c.router.Brokers() }

// DeferStarts is for an application that passes messages on to workers elsewhere, and cannot tell when they start.
// [Consumer.Messages] then returns a message before the broker has recorded its start, and
// [hook.Prefetched] reports that. A crash or a timeout costs such a message no attempt.
//
// While the consumer holds fewer than window messages of a broker, further ones arrive as started, except those
// that are [hook.OnDemand]. [Consumer.Handle] refuses a consumer with this option.
//
// If the group has a throttle, the consumer never holds more messages than its [Concurrency].
func (hook) DeferStarts(window int) ConsumeOption {
	return consumeOption(func(c *consumeConfig) { c.deferStarts, c.startWindow = true, window })
}

// DeclineSuspects makes the consumer release every suspect (see [Message.Suspect]) without starting
// it, and call offered each time. It is for an application that has work in progress from another
// consumer, which this one cannot wait for. Offered must not block or call the consumer.
//
// A broker may offer the suspect again at once, and deliver nothing else meanwhile. Close the
// consumer after an offer, finish that work, and consume without this option.
func (hook) DeclineSuspects(offered func()) ConsumeOption {
	return consumeOption(func(c *consumeConfig) { c.onDeclined = offered })
}

// Prefetched reports whether the application must call [Message.Extend] before it starts the message, and drop
// the message if that fails. That happens only with [hook.DeferStarts].
func (hook) Prefetched(m *Message) bool {
	m.g.mu.Lock()
	defer m.g.mu.Unlock()
	return m.claim.Prefetched()
}

// OnDemand reports whether a [hook.Prefetched] message should be extended only when a worker is ready to
// start it, and has sent its earlier settlements. It cannot spare an attempt: for example, it is on its last
// one, or its previous consumer was lost.
func (hook) OnDemand(m *Message) bool {
	m.g.mu.Lock()
	defer m.g.mu.Unlock()
	return m.claim.OnDemand()
}

// Throttled reports whether the group had a throttle when it delivered the message. An application that passes
// messages on should then take no more than its workers can start.
func (hook) Throttled(m *Message) bool {
	m.g.mu.Lock()
	defer m.g.mu.Unlock()
	return m.claim.Throttled()
}

// CheckGrant returns nil if the credential may consume from the queue or manage it, and otherwise the
// broker's refusal. A grant covers the whole queue, so the first of the given shards to respond
// decides, and the others may be unavailable. The default is to ask all shards.
func (h hook) CheckGrant(ctx context.Context, q *Queue, shards ...uint32) error {
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	r, err := q.resolve(ctx)
	if err != nil {
		return err
	}
	shards = slices.Compact(slices.Sorted(slices.Values(shards)))
	if len(shards) == 0 {
		shards = firstShards(len(r.lanes))
	}
	results := make(chan *Error, len(shards))
	ctx, stop := context.WithCancel(ctx)
	var probes sync.WaitGroup
	defer probes.Wait()
	defer stop()
	for _, shard := range shards {
		probes.Go(func() {
			request, response := probeGroups(r.info.Log, shard)
			results <- q.c.caller.call(ctx, request, response)
		})
	}
	for range shards {
		err = <-results
		if err == nil {
			return nil
		}
		if err.Class == Fatal && err.Code != code.Quarantined { // damage concerns one shard only
			break
		}
	}
	q.gone(r, err)
	if q.pub.recreated(ctx, r, err) {
		return h.CheckGrant(ctx, q)
	}
	return err
}

// IsCall reports whether [Record.With] has made the record a call. It is false for a received record.
func (hook) IsCall(r *Record) bool { return r.options.isCall() }

// External returns a new writer for the named log. The name is not looked up until the first write.
func (hook) External(c *Client, name string) *External {
	external := publisherOption(func(p *publisherConfig) { p.ack, p.anonymous, p.external = AckDefault, true, true })
	c.mu.Lock()
	defer c.mu.Unlock()
	return &External{&Cache{c: c, name: name, pub: c.newPublisher(name, external)}}
}

// CurrentShards returns the log's number of shards, if a write failed because [Attempt.Shards] was another.
func (hook) CurrentShards(err error) (shards int, ok bool) {
	e := AsError(err)
	if e == nil || e.Code != code.Conflict || e.Class != Refused {
		return 0, false
	}
	n, ok := e.Details.Get(code.DetailShard)
	return int(n), ok
}

// Compact begins or continues the compaction with an id in each shard of a log, and returns their progress. A shard
// whose leader does not respond before ctx ends counts as running. Applications call the admin client's Compact.
func (h hook) Compact(ctx context.Context, c *Client, name string, id uint64) (batch.LogID, []wire.Compaction, error) {
	info, err := c.lookup(ctx, name)
	if err != nil {
		return batch.LogID{}, nil, err
	}
	shards := make([]wire.Compaction, len(info.Shards))
	err = inWaves(len(shards), func(i int) *Error {
		switch err := c.caller.call(ctx, &wire.Compact{Log: info.Log, Shard: uint32(i), ID: id}, &shards[i]); {
		case err == nil:
		case err.Class == Fatal, atLimit(err): // waiting for a leader would not help
			return err.InLog(name)
		default:
			shards[i] = wire.Compaction{Reason: "it has no leader that serves requests"}
		}
		return nil
	})
	// Shards that were added meanwhile may already have data to erase.
	if now, failure := c.lookup(ctx, name); err == nil && failure == nil && len(now.Shards) > len(shards) {
		return h.Compact(ctx, c, name, id)
	}
	return info.Log, shards, orNil(err)
}

// detached takes the place of the broker for a message of [margay.dev/client/clienttest]. Consumer.mu guards it.
type detached struct {
	settlement settle.Token
	published  []Record
}

// DetachedMessage returns a first delivery of rec whose consumer has no broker.
func (hook) DetachedMessage(rec Record) *Message {
	c := &Client{cfg: config{logger: slog.New(slog.DiscardHandler)}}
	g := &Consumer{c: c, q: &Queue{c: c, name: "test"}, group: "test", detached: &detached{}}
	ackWait := micros(batch.DefaultGroupSettings().AckWait)
	return &Message{Record: rec, Attempt: 1, g: g, claim: prefetch.DetachedClaim(rec.Shard, time.Now(), ackWait)}
}

// HandleDetached calls fn for a [hook.DetachedMessage], and settles it as [Queue.Work] would. It returns
// the settlement, the records of [Message.AckAndPublish] and the result of fn.
func (hook) HandleDetached(ctx context.Context, fn Handler, m *Message) (settle.Token, []Record, error) {
	h := &handler{g: m.g, ctx: ctx, asked: context.WithoutCancel(ctx)}
	err := fn(ctx, m)
	failed := h.classify(err)
	h.postpone(ctx, m, failed)
	h.settle(m, failed)
	m.g.mu.Lock()
	defer m.g.mu.Unlock()
	return m.g.detached.settlement, m.g.detached.published, err
}
