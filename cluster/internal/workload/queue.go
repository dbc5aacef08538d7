// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/client"
	"margay.dev/cluster/internal/history"
	"margay.dev/cluster/internal/history/queue"
)

const (
	// queueKeyLife is the number of messages after which pushers move to new keys. Checking a key's
	// order takes time quadratic in its messages.
	queueKeyLife = 800
	maxInFlight  = 16
	ackWait      = time.Hour // no claim expires, however slow the machine is
)

// queueGroup describes a group of two consumers.
type queueGroup struct {
	name    string
	byKey   bool
	ackWait time.Duration // zero for the default of this package
	filter  *client.KeyFilter
	selects func(key string) bool // the filter's meaning, without the code under test; nil for all
}

var (
	plainGroups = []queueGroup{{name: "plain"}, {name: "keyed", byKey: true}}
	// filteredGroups share the keys that begin with k1.
	filteredGroups = []queueGroup{
		{
			name: "prefixes", filter: &client.KeyFilter{Prefixes: []string{"k0/", "k1/"}},
			selects: func(key string) bool { return hasPrefix(key, "k0", "k1") },
		},
		{
			name: "patterns", byKey: true, filter: client.MatchKeys("k1/+", "k2/#", "k3/+"),
			selects: func(key string) bool { return hasPrefix(key, "k1", "k2", "k3") },
		},
	}
)

func hasPrefix(key string, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(key, p) })
}

// drawKey returns the key of the nth message.
func drawKey(n int64, rng *rand.Rand) string {
	return fmt.Sprintf("k%d/%d", rng.IntN(8), n/queueKeyLife)
}

// Queue is two pushers and two groups of two consumers. One group keeps the order of keys.
// [StartRoutedQueue] adds two groups with filters, and a caller.
type Queue struct {
	*clients
	faults          QueueFaults
	history         queue.Recorder
	pushed, settled atomic.Int64
	replied         atomic.Int64 // numbers the replies
	groups          []queueGroup
	kept            []keptCall // owned by the caller until the audit
}

// QueueFaults lists the faults that the check of a queue must allow for.
type QueueFaults struct {
	// Unannounced allows leaders, connections and writes to fail at any time. Otherwise the caller
	// must call [Queue.LeadersMayEnd] before each fault.
	Unannounced bool
	// Skew is the largest difference between two clocks.
	Skew time.Duration
}

// StartQueue creates the groups and starts the clients. The context bounds only the start.
func StartQueue(ctx context.Context, cfg Config, faults QueueFaults) (*Queue, error) {
	return startQueue(ctx, cfg, faults, plainGroups)
}

// StartRoutedQueue is like [StartQueue], with filters and calls.
func StartRoutedQueue(ctx context.Context, cfg Config, faults QueueFaults) (*Queue, error) {
	q, err := startQueue(ctx, cfg, faults, slices.Concat(filteredGroups, plainGroups))
	if err != nil {
		return nil, err
	}
	to, rng := cfg.Connect().Queue(cfg.Log), q.newRand()
	q.repeat(func() { q.call(to, rng) })
	return q, nil
}

func startQueue(ctx context.Context, cfg Config, faults QueueFaults, groups []queueGroup) (*Queue, error) {
	q := &Queue{clients: newClients(cfg), faults: faults, groups: groups}
	q.history.Skew = faults.Skew
	for _, g := range groups {
		if err := q.startGroup(ctx, g); err != nil {
			q.Close()
			return nil, fmt.Errorf("start group %s: %w", g.name, err)
		}
	}
	for i := range 2 {
		to, rng := cfg.Connect().Queue(cfg.Log), q.newRand()
		q.repeat(func() { q.push(to, fmt.Sprint("pusher ", i), rng) })
	}
	return q, nil
}

func (q *Queue) startGroup(ctx context.Context, g queueGroup) error {
	group, ackWait := g.name, cmp.Or(g.ackWait, ackWait)
	err := q.Connect().Queue(q.Log).Group(group).Ensure(ctx, client.GroupConfig{
		AckWait: ackWait, MaxAttempts: client.Unlimited, Backoff: []time.Duration{time.Millisecond}, OrderByKey: g.byKey,
		Filter: g.filter,
	})
	if err != nil {
		return err
	}
	q.history.Group(group, queue.Group{AckWait: ackWait, ByKey: g.byKey, WritesFail: q.faults.Unannounced, Selects: g.selects})
	for i := range 2 {
		consumer, err := q.Connect().Queue(q.Log).Consume(ctx, group, client.MaxInFlight(maxInFlight))
		if err != nil {
			return err
		}
		who, rng := fmt.Sprintf("%s %d", group, i), q.newRand()
		if q.faults.Unannounced {
			q.history.Gone(group, who, false)
		}
		q.readers.Go(func() { q.consume(consumer, group, who, rng) })
	}
	return nil
}

func (q *Queue) push(to *client.Queue, who string, rng *rand.Rand) {
	n, began := q.pushed.Add(1), q.starting()
	body, key := fmt.Sprint("m", n), drawKey(n, rng)
	id := q.history.Push(queue.Push{Client: who, Body: body, Key: key, NotBefore: began.UnixMicro()})
	ack, err := to.Push(q.ctx, client.Record{Key: []byte(key), Value: []byte(body)})
	q.history.Pushed(id, queue.PushAnswer{Outcome: q.ended(began, err), Shard: ack.Shard, Offset: ack.Offset})
}

// consume nacks one message in ten and ends the rest. It settles concurrently, so that a shard
// without a leader does not delay the recording of other deliveries.
func (q *Queue) consume(consumer *client.Consumer, group, who string, rng *rand.Rand) {
	defer consumer.Close()
	var settling errgroup.Group
	settling.SetLimit(4 * maxInFlight)
	defer settling.Wait() //nolint:errcheck // the history has the errors
	for m, err := range consumer.Messages(q.ctx) {
		if err != nil {
			q.violate("S8 consumer %s ended: %w", who, err)
			return
		}
		f, began := m.Fence(), q.starting()
		s := queue.Settlement{Op: queue.Ack, NotBefore: began.UnixMicro()}
		s.Claim = q.history.HandOut(queue.Claim{
			Group: group, Consumer: who, Shard: m.Shard, Offset: m.Offset,
			Resets: f.Resets, Generation: f.Generation, HandOut: f.HandOut, Attempt: uint32(m.Attempt),
			Body: string(m.Value), Key: string(m.Key), NotAfter: began.UnixMicro(),
		})
		settle := func() *client.Settlement { return m.NackAsync(0, "") }
		if rng.IntN(10) == 0 {
			s.Op = queue.Nack
		} else {
			settle = q.drawReply(m, group, &s, rng)
		}
		id, pending := q.history.Settle(s), settle()
		settling.Go(func() error {
			err := pending.Wait(q.ctx)
			if q.faults.Unannounced {
				q.history.LeaderEnds(m.Shard)
			}
			a := queue.SettleAnswer{
				Outcome: q.ended(began, err), Ended: errors.Is(err, client.ErrNoLongerOwner), NotAfter: time.Now().UnixMicro(),
			}
			if q.history.Settled(id, a); a.Outcome == history.Acked {
				q.settled.Add(1)
			}
			return nil
		})
	}
}

// LeadersMayEnd records that the leaders of the queue's shards may change from now on.
func (q *Queue) LeadersMayEnd(shards uint32) {
	for shard := range shards {
		q.history.LeaderEnds(shard)
	}
}

// Progress counts only settlements.
func (q *Queue) Progress(ctx context.Context, n int64) error {
	goal := q.settled.Load() + n
	return q.await(ctx, "settlements", func() bool { return q.settled.Load() >= goal })
}

// Counts returns the numbers of acknowledged pushes, deliveries and acknowledged settlements.
func (q *Queue) Counts() (pushed, delivered int, settled map[queue.Op]int) { return q.history.Counts() }

// Check implements [Workload].
func (q *Queue) Check(ctx context.Context) []error {
	return finish(ctx, q.clients, q.audit, q.history.Check)
}

func (q *Queue) audit(ctx context.Context) error {
	jobs := q.Connect().Queue(q.Log)
	for _, g := range q.groups {
		group := g.name
		var last *client.GroupInfo
		err := q.await(ctx, "group "+group+" to settle every message", func() bool {
			info, err := jobs.Group(group).Info(ctx)
			if err == nil {
				last = info
			}
			return err == nil && info.Ready+info.Delayed+info.InFlight == 0
		})
		if err != nil {
			return fmt.Errorf("%w; its state is %+v", err, last)
		}
		var dead map[uint32][]queue.DeadLetter
		if last.Dead > 0 {
			if dead, err = deadLetters(ctx, jobs.Group(group)); err != nil {
				return err
			}
		}
		for _, s := range last.Shards {
			q.history.Audit(queue.Audit{Group: group, Shard: s.Shard, To: s.End, Dead: dead[s.Shard], NotAfter: time.Now().UnixMicro()})
		}
	}
	return q.auditCalls(ctx, jobs)
}

// deadLetters lists a group's dead letters by shard.
func deadLetters(ctx context.Context, g *client.Group) (map[uint32][]queue.DeadLetter, error) {
	dead := map[uint32][]queue.DeadLetter{}
	for m, err := range g.DeadLetters(ctx) {
		if err != nil {
			return nil, fmt.Errorf("list the dead letters of group %s: %w", g.Name(), err)
		}
		dead[m.Shard] = append(dead[m.Shard], queue.DeadLetter{
			Message: queue.Message(m.ID()), Attempts: uint32(m.Attempts), Reason: queue.Reason(m.Reason),
		})
	}
	return dead, nil
}
