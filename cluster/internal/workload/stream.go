// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"

	"margay.dev/client"
	"margay.dev/cluster/internal/history"
)

// Stream is a set of publishers and readers of one stream. Its methods are for one goroutine.
type Stream struct {
	*clients
	// Readers lists the results of [Stream.Read].
	Readers []*Reader

	history    history.Recorder
	credits    chan struct{}  // one for each record or batch that may begin
	batchSizes map[string]int // by publisher
}

// NewStream returns a workload without clients. Its publishers wait for [Stream.Allow].
func NewStream(cfg Config) *Stream {
	return &Stream{clients: newClients(cfg), credits: make(chan struct{}, 1<<20), batchSizes: map[string]int{}}
}

// StartStream starts a reader and two publishers, which are paced by cfg.Pause.
func StartStream(ctx context.Context, cfg Config) (*Stream, error) {
	s, shared := NewStream(cfg), cfg.Connect()
	if _, err := s.Read(ctx, shared, "tail"); err != nil {
		s.Close()
		return nil, err
	}
	s.PublishAsync(shared, "async", 1000)
	s.PublishBatches(shared, "batches", 5)
	s.repeat(func() {
		if len(s.credits) == 0 {
			s.Allow(2)
		}
	})
	return s, nil
}

// Allow lets the publishers begin n more records or batches.
func (s *Stream) Allow(n int) {
	for range n {
		s.credits <- struct{}{}
	}
}

func (s *Stream) shard(n uint32) history.Shard { return history.Shard{Log: s.Log, Number: n} }

// begin records a publish, and returns the function that records its result.
func (s *Stream) begin(who string, rec client.Record) func(client.Ack, error) {
	began := s.starting()
	id := s.history.Begin(history.Attempt{
		Client: who, Op: "publish", Producer: who, Key: string(rec.Key), Digest: history.Sum(rec.Key, rec.Value),
	})
	return func(ack client.Ack, err error) {
		if err == nil && (!ack.Flushed || !ack.Committed) {
			s.violate("acknowledged with %+v, want it flushed and committed", ack)
		}
		s.history.End(id, history.Answer{
			Outcome: s.ended(began, err), Shard: s.shard(ack.Shard), Offset: ack.Offset,
			Generation: ack.Generation, Duplicate: ack.Duplicate,
		})
	}
}

// PublishAsync starts a publisher of records of up to maxSize bytes, with many in flight.
func (s *Stream) PublishAsync(c *client.Client, who string, maxSize int) {
	p, rng := c.Publisher(s.Log), s.newRand()
	inFlight := make(chan func(), 64)
	s.writers.Go(func() {
		defer close(inFlight)
		for n := 0; proceed(s.clients, s.credits); n++ {
			rec := client.Record{Key: fmt.Appendf(nil, "%s-%d", who, n%7), Value: payload(rng, who, n, 0, maxSize)}
			end := s.begin(who, rec)
			future := p.PublishAsync(s.ctx, rec)
			inFlight <- func() { end(future.Wait(s.ctx)) }
		}
	})
	s.writers.Go(func() {
		for wait := range inFlight {
			wait()
		}
	})
}

// PublishBatches starts a publisher of batches with one key, which must be stored atomically.
func (s *Stream) PublishBatches(c *client.Client, who string, size int) {
	p, rng := c.Publisher(s.Log), s.newRand()
	s.batchSizes[who] = size
	s.writers.Go(func() {
		for n := 0; proceed(s.clients, s.credits); n++ {
			recs, ends := make([]client.Record, size), make([]func(client.Ack, error), size)
			for i := range recs {
				recs[i] = client.Record{Key: fmt.Appendf(nil, "%s-%d", who, n%5), Value: payload(rng, who, n, i, 200)}
				ends[i] = s.begin(who, recs[i])
			}
			var ack client.Ack
			acks, err := p.PublishBatch(s.ctx, recs...)
			if len(acks) > 0 { // one key, so one shard
				ack, err = acks[0].Ack, acks[0].Err
			}
			for _, end := range ends {
				end(ack, err)
				ack.Offset++
			}
		}
	})
}

// payload returns a unique value: PUBLISHER/CALL/INDEX/ and random bytes.
func payload(rng *rand.Rand, who string, call, index, maxSize int) []byte {
	v := fmt.Appendf(nil, "%s/%d/%d/", who, call, index)
	for range rng.IntN(maxSize) {
		v = append(v, byte(rng.Uint32()))
	}
	return v
}

// Progress also waits until every reader has advanced.
func (s *Stream) Progress(ctx context.Context, n int64) error {
	before := make([]uint64, len(s.Readers))
	for i, r := range s.Readers {
		before[i] = r.Count()
	}
	err := s.clients.Progress(ctx, n)
	for i, r := range s.Readers {
		if err == nil {
			err = s.await(ctx, "reader "+r.Name+" to advance", func() bool { return r.Count() > before[i] })
		}
	}
	return err
}

// Check implements [Workload].
func (s *Stream) Check(ctx context.Context) []error {
	return finish(ctx, s.clients, s.audit, s.history.Check)
}

func (s *Stream) audit(ctx context.Context) error {
	batches := map[[2]string][]uint64{} // offsets by publisher and call
	ends, err := ReadAll(ctx, s.Connect(), s.Log, func(rec *client.Record) {
		s.record("audit", rec)
		if parts := strings.SplitN(string(rec.Value), "/", 3); len(parts) == 3 && s.batchSizes[parts[0]] > 0 {
			batches[[2]string(parts)] = append(batches[[2]string(parts)], rec.Offset)
		}
	})
	if err != nil {
		return err
	}
	for call, at := range batches {
		if size := s.batchSizes[call[0]]; len(at) != size || at[size-1]-at[0] != uint64(size-1) {
			s.violate("R4 torn batch: the %d records of %v are at offsets %v", size, call, at)
		}
	}
	if len(batches) == 0 && len(s.batchSizes) > 0 {
		s.violate("%s holds no batch, so atomicity is untested", s.Log)
	}
	var total uint64
	for _, e := range ends {
		s.history.Audit("audit", s.shard(e.Shard), 0, e.Latest) // nothing may have been deleted
		total += e.Latest
	}
	for _, r := range s.Readers {
		if err := s.await(ctx, "reader "+r.Name+" to reach the end", func() bool { return r.Count() >= total }); err != nil {
			return err
		}
	}
	return nil
}
