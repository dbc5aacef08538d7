// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"iter"

	"margay.dev/bench/internal/node"
	"margay.dev/client"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

// The logs of Margay's processor.
const (
	inputLog  = "events"
	stateLog  = "accounts"
	outputLog = "receipts"
)

// native is the [system] of Margay's own client.
type native struct {
	options
	local    *local.Cluster
	observer *client.Client // reads the results; the feeder and the processor have their own clients
}

func (s *native) connect(ctx context.Context) (*client.Client, error) {
	n, err := node.New(s.local.Context())
	if err != nil {
		return nil, err
	}
	defer n.Close()
	return n.Connect(ctx, s.transport)
}

func (s *native) create(ctx context.Context) (err error) {
	where := s.local.Context()
	for name, preset := range map[string]string{inputLog: control.PresetStream, stateLog: control.PresetCache, outputLog: control.PresetStream} {
		spec := control.LogSpec{Name: name, Shards: &s.shards, Replicas: new(replicas), Partitioner: new(control.PartitionerXXH64)}
		if _, err := s.local.Control().Logs(preset).Create(ctx, where.Tenant, where.Namespace, spec); err != nil {
			return err
		}
	}
	if err := s.local.Settle(ctx, inputLog, stateLog, outputLog); err != nil {
		return err
	}
	s.observer, err = s.connect(ctx)
	return err
}

func (s *native) feed(ctx context.Context, records iter.Seq2[string, []byte]) error {
	c, err := s.connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	p := c.Publisher(inputLog)
	for key, value := range records {
		p.PublishAsync(ctx, client.Record{Key: []byte(key), Value: value}) // Flush reports a failure
	}
	return p.Flush(ctx)
}

func (s *native) process(ctx context.Context, handling func()) error {
	c, err := s.connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	receipts := c.StreamOf[receipt](outputLog)
	return c.StreamOf[event](inputLog).Process(ctx, "bench", c.CacheOf[account](stateLog),
		func(_ context.Context, tx *client.Tx, e event, a *account) error {
			handling()
			tx.Publish(receipts, tx.Key(), a.apply(e))
			return nil
		})
}

func (s *native) committed(ctx context.Context) (n int64, err error) {
	shards, err := s.observer.Offsets(ctx, outputLog)
	for _, shard := range shards {
		n += int64(shard.Latest)
	}
	return n, err
}

func (s *native) read(ctx context.Context, n int, each func(key string, value []byte) error) error {
	sub, err := s.observer.Subscribe(ctx, outputLog, client.FromEarliest(), client.Overflow(client.PolicyCatchUp))
	if err != nil {
		return err
	}
	defer sub.Close()
	for rec, err := range sub.Records(ctx) {
		if err != nil {
			return err
		}
		if err := each(string(rec.Key), rec.Value); err != nil {
			return err
		}
		if n--; n == 0 {
			return nil
		}
	}
	return fmt.Errorf("the output has ended %d records early", n)
}

func (s *native) finish(ctx context.Context) error {
	defer s.observer.Close()
	n, err := s.committed(ctx)
	if err != nil {
		return err
	}
	if n != int64(s.events) {
		return fmt.Errorf("the output has %d records, want %d", n, s.events)
	}
	states, accounts := ledger{}, s.observer.CacheOf[account](stateLog)
	for e, err := range s.observer.Cache(stateLog).List(ctx) {
		if err != nil {
			return err
		}
		if states[e.Key], err = accounts.Decode(e.Value); err != nil {
			return err
		}
	}
	return states.check(&s.options, "the state")
}
