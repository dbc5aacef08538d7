// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"margay.dev/client"
	"margay.dev/cluster/internal/history"
)

// Reader is the progress of a subscription to all shards of a stream.
type Reader struct {
	Name string

	count       atomic.Uint64
	mu          sync.Mutex
	disconnects []error
}

// Received counts one record.
func (r *Reader) Received() { r.count.Add(1) }

// Count returns the number of records received.
func (r *Reader) Count() uint64 { return r.count.Load() }

// OnStatus is the subscription's [client.OnStatus] callback.
func (r *Reader) OnStatus(s client.Status) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !s.Connected && s.Attempt == 0 {
		r.disconnects = append(r.disconnects, s.Err)
	}
}

// TakeDisconnects returns the cause of each lost connection since the previous call.
func (r *Reader) TakeDisconnects() (causes []error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	causes, r.disconnects = r.disconnects, nil
	return causes
}

// Read starts a reader at the earliest record. The context bounds only the start.
func (s *Stream) Read(ctx context.Context, c *client.Client, name string) (*Reader, error) {
	r := &Reader{Name: name}
	sub, err := c.Subscribe(ctx, s.Log, client.FromEarliest(), client.OnStatus(r.OnStatus))
	if err != nil {
		return nil, fmt.Errorf("start reader %s: %w", name, err)
	}
	s.Readers = append(s.Readers, r)
	s.readers.Go(func() {
		defer sub.Close()
		started := map[uint32]bool{}
		for rec, err := range sub.Records(s.ctx) {
			if err != nil {
				s.violate("R1 reader %s ended: %w", name, err)
				return
			}
			if !started[rec.Shard] {
				started[rec.Shard] = true
				s.history.Start(name, s.shard(rec.Shard), 0)
			}
			if rec.Gap != nil {
				s.violate("R1 reader %s got the gap %+v, but nothing was deleted", name, *rec.Gap)
			}
			s.record(name, &rec)
			r.Received()
		}
	})
	return r, nil
}

func (s *Stream) record(reader string, rec *client.Record) {
	s.history.Read(reader, history.Record{
		Shard: s.shard(rec.Shard), Offset: rec.Offset, Key: string(rec.Key), Digest: history.Sum(rec.Key, rec.Value),
	})
}

// ReadAll calls visit for each record of an idle log, and returns the offsets of its shards.
func ReadAll(ctx context.Context, c *client.Client, log string, visit func(*client.Record)) ([]client.Offsets, error) {
	ends, err := c.Offsets(ctx, log)
	if err != nil {
		return nil, err
	}
	sub, err := c.Subscribe(ctx, log, client.FromEarliest(), client.UntilMark())
	if err != nil {
		return nil, err
	}
	defer sub.Close()
	for rec, err := range sub.Records(ctx) {
		if err != nil {
			return nil, err
		}
		visit(&rec)
	}
	return ends, nil
}
