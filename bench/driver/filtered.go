// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/bench/internal/node"
	"margay.dev/client"
	"margay.dev/cluster/load"
)

const filteredQueue = "filtered"

// filtered adapts a queue with one group per consumer to the work workload. Messages are numbered, and
// their keys select the groups round-robin. bench/peers/nats does the same with subjects.
type filtered struct {
	node      *node.Node
	transport string
	spec      load.Spec
	client    *client.Client // pushes and manages the groups
}

// consumeFiltered measures how fast spec.Consumers groups consume a backlog that their filters divide.
func consumeFiltered(ctx context.Context, nd *node.Node, transport string, spec load.Spec, o load.Options) (*load.Result, error) {
	if err := nd.Queue(ctx, filteredQueue); err != nil {
		return nil, err
	}
	c, err := nd.Connect(ctx, transport)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	for i := range spec.Consumers {
		// The ack wait is longer than any run, so that nothing is redelivered.
		cfg := client.GroupConfig{AckWait: time.Hour, Filter: client.MatchKeys(load.Key(i, keySize))}
		if err := c.Queue(filteredQueue).Group(groupName(i)).Ensure(ctx, cfg); err != nil {
			return nil, err
		}
	}
	spec.Workload = load.Work
	return load.Run(ctx, load.Queued(&filtered{node: nd, transport: transport, spec: spec, client: c}), spec, o)
}

func groupName(i int) string { return fmt.Sprint("group-", i) }

// Close does nothing, because consumeFiltered owns the client.
func (*filtered) Close() error { return nil }

// Left returns the number of messages that any group has not settled.
func (f *filtered) Left(ctx context.Context) (int64, error) {
	var left uint64
	for i := range f.spec.Consumers {
		info, err := f.client.Queue(filteredQueue).Group(groupName(i)).Info(ctx, client.Counted())
		if err != nil {
			return 0, err
		}
		left += info.Ready + info.InFlight + info.Delayed + info.Dead
	}
	return int64(left), nil
}

// numberingPusher writes each message's number over its stamp, which the work workload does not read.
type numberingPusher struct {
	queue   *client.Queue
	groups  int
	next    int
	pending chan client.Future
	ended   sync.WaitGroup
}

// Pusher returns the run's only pusher.
func (f *filtered) Pusher(ctx context.Context, _ int, done load.Done) (load.Putter, error) {
	p := &numberingPusher{queue: f.client.Queue(filteredQueue), groups: f.spec.Consumers, pending: make(chan client.Future, fillWindow)}
	p.ended.Go(func() {
		for push := range p.pending {
			_, err := push.Wait(ctx)
			done(0, 1, err) // the fill is not timed
		}
	})
	return p, nil
}

func (p *numberingPusher) Put(ctx context.Context, _ string, value []byte, _ int64) error {
	rec := client.Record{Key: []byte(load.Key(p.next%p.groups, keySize)), Value: slices.Clone(value)}
	binary.LittleEndian.PutUint64(rec.Value, uint64(p.next))
	p.next++
	p.pending <- p.queue.PushAsync(ctx, rec)
	return nil
}

func (p *numberingPusher) Close() error {
	close(p.pending)
	p.ended.Wait()
	return nil
}

// Consume joins the consumer's own group, on its own connection.
func (f *filtered) Consume(ctx context.Context, c load.Consumer) (io.Closer, error) {
	conn, err := f.node.Connect(ctx, f.transport)
	if err != nil {
		return nil, err
	}
	consumer, err := conn.Queue(filteredQueue).Consume(ctx, groupName(c.Index), client.MaxInFlight(c.MaxInFlight), client.MustExist())
	if err != nil {
		conn.Close()
		return nil, err
	}
	return load.Go(ctx, func(ctx context.Context) {
		defer conn.Close()
		defer consumer.Close()
		if err := f.ackAll(ctx, consumer, c); ctx.Err() == nil {
			c.Fail(err)
		}
	}), nil
}

// ackAll checks and acks messages until ctx ends or one is wrong. An ack counts once it is confirmed.
func (f *filtered) ackAll(ctx context.Context, consumer *client.Consumer, c load.Consumer) error {
	tasks, ctx := errgroup.WithContext(ctx)
	acks := make(chan *client.Settlement, c.MaxInFlight)
	tasks.Go(func() error {
		defer close(acks)
		own := share{group: c.Index, groups: f.spec.Consumers, seen: make([]bool, f.spec.Messages)}
		for m, err := range consumer.Messages(ctx) {
			if err != nil {
				return err
			}
			if err := own.check(m.Value); err != nil {
				return err
			}
			c.Handle(m.Value)
			select {
			case acks <- m.AckAsync():
			case <-ctx.Done():
			}
		}
		return fmt.Errorf("deliveries to group %d ended", c.Index)
	})
	tasks.Go(func() error {
		for ack := range acks {
			if err := ack.Wait(ctx); err != nil {
				return err
			}
			c.Settled(1)
		}
		return nil
	})
	return tasks.Wait()
}

// share checks the messages of one group. The load generator checks the total, so none can be missing.
type share struct {
	group, groups int
	seen          []bool // by message number
}

func (s *share) check(value []byte) error {
	n := binary.LittleEndian.Uint64(value)
	if n >= uint64(len(s.seen)) || int(n)%s.groups != s.group {
		return fmt.Errorf("group %d received message %d, which its filter excludes", s.group, n)
	}
	if s.seen[n] {
		return fmt.Errorf("group %d received message %d twice", s.group, n)
	}
	s.seen[n] = true
	return nil
}
