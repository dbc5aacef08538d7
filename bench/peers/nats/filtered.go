// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"margay.dev/cluster/load"
)

// filtered is one stream with a durable consumer per worker, each with one filter subject. Messages are
// numbered, and go to the subjects round-robin. bench/driver does the same with Margay's keys.
type filtered struct {
	*system
	shares []*queue // by worker
}

// subjectSize equals the size of the keys that Margay's groups filter by.
const subjectSize = 16

func (s *system) openFiltered(ctx context.Context) (load.System, error) {
	if s.spec.Clients != 1 || s.spec.Keys > 0 || s.via != viaAsync {
		return nil, errors.New("-filtered requires one client, no -keys and -via async")
	}
	for i := range s.spec.Consumers {
		s.subjects = append(s.subjects, load.Key(i, subjectSize))
	}
	if err := s.open(ctx); err != nil {
		return nil, err
	}
	f := &filtered{system: s}
	for i, subject := range s.subjects {
		consumer, err := s.js.CreateOrUpdateConsumer(ctx, s.place, jetstream.ConsumerConfig{
			Durable: fmt.Sprint("group-", i), FilterSubject: subject,
			AckPolicy: jetstream.AckExplicitPolicy, AckWait: ackWait, MaxAckPending: s.spec.MaxInFlight,
		})
		if err != nil {
			return nil, fmt.Errorf("create consumer: %w", err)
		}
		f.shares = append(f.shares, &queue{system: s, consumer: consumer})
	}
	return load.Queued(f), nil
}

func (f *filtered) String() string {
	return fmt.Sprintf("%s, %d filtered consumers", f.shares[0], len(f.shares))
}

// numberingPusher writes each message's number over its stamp, which the work workload does not read.
type numberingPusher struct {
	*asyncPublisher
	subjects []string
	next     int
}

// Pusher returns the run's only pusher.
func (f *filtered) Pusher(_ context.Context, _ int, done load.Done) (load.Putter, error) {
	p, err := f.newAsync(done)
	if err != nil {
		return nil, err
	}
	return &numberingPusher{asyncPublisher: p, subjects: f.subjects}, nil
}

func (p *numberingPusher) Put(_ context.Context, _ string, value []byte, at int64) error {
	subject, msg := p.subjects[p.next%len(p.subjects)], slices.Clone(value)
	binary.LittleEndian.PutUint64(msg, uint64(p.next))
	p.next++
	return p.publish(subject, msg, at)
}

// Consume pulls from the worker's own consumer, and fails unless it delivers exactly its subject's
// messages, in order. The load generator checks the total.
func (f *filtered) Consume(ctx context.Context, c load.Consumer) (io.Closer, error) {
	end := &once{fail: c.Fail}
	handle, want := c.Handle, uint64(c.Index)
	c.Fail = end.failed
	c.Handle = func(msg []byte) {
		if got := binary.LittleEndian.Uint64(msg); got != want {
			end.failed(fmt.Errorf("received message %d, want %d", got, want))
		}
		want += uint64(len(f.shares))
		handle(msg)
	}
	return f.shares[c.Index].Consume(ctx, c)
}

// Left returns the number of messages that any consumer has not acked.
func (f *filtered) Left(ctx context.Context) (int64, error) {
	var all int64
	for _, share := range f.shares {
		left, err := share.Left(ctx)
		if err != nil {
			return 0, err
		}
		all += left
	}
	return all, nil
}
