// SPDX-License-Identifier: Apache-2.0

package copies

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"sync/atomic"

	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Verdict is the result of comparing the replicas of one shard.
type Verdict struct {
	Shard    uint32   `json:"shard"`
	Replicas []string `json:"replicas"`
	Batches  uint64   `json:"batches"` // found equal on all replicas
	OK       bool     `json:"ok"`
	Problem  string   `json:"problem,omitempty"`
}

// ErrDeleted means that a log was deleted while it was being read.
var ErrDeleted = errors.New("the log was deleted")

// Find returns the identity, preset and size of the named stream, cache or queue, and its shards.
func (c *Client) Find(
	ctx context.Context, tenant, namespace, name string,
) (*control.Log, []control.ShardDocument, error) {
	shards, err := c.REST.Shards(ctx, tenant, namespace, name)
	if err != nil {
		return nil, nil, err
	}
	for _, preset := range []string{control.PresetStream, control.PresetCache, control.PresetQueue} {
		var d control.LogDocument
		if d, err = c.REST.Logs(preset).Get(ctx, tenant, namespace, name); err == nil {
			l := &control.Log{
				Tenant: tenant, Namespace: namespace, Name: name,
				Preset: preset, Shards: len(shards), Replicas: d.Replicas,
			}
			return l, shards, l.ID.UnmarshalText([]byte(d.ID))
		}
		if !errors.Is(err, code.NotFound) {
			break
		}
	}
	return nil, nil, err
}

// Shards returns the current placement of a log's shards.
func (c *Client) Shards(ctx context.Context, l *control.Log) ([]control.ShardDocument, error) {
	shards, err := c.REST.Shards(ctx, l.Tenant, l.Namespace, l.Name)
	if err != nil && !errors.Is(err, code.NotFound) {
		return nil, err
	}
	// The name may belong to another log by now.
	named, err := c.REST.Logs(l.Preset).Get(ctx, l.Tenant, l.Namespace, l.Name)
	switch {
	case errors.Is(err, code.NotFound), err == nil && named.ID != l.ID.String():
		return nil, ErrDeleted
	case err == nil && len(shards) < l.Shards: // there may be more by now
		err = code.New(code.Unavailable, "the control plane lists %d of %d shards", len(shards), l.Shards)
	}
	return shards, err
}

// RetryShard is like [Client.Retry], and looks the shard up again before each repetition.
func (c *Client) RetryShard(
	ctx context.Context, l *control.Log, s control.ShardDocument, try func(control.ShardDocument) error,
) error {
	return c.Retry(ctx, func(again bool) error {
		if again {
			shards, err := c.Shards(ctx, l)
			if err != nil {
				return err
			}
			s = shards[s.Shard]
		}
		return try(s)
	})
}

// Verify checks that a shard has as many replicas as its log asks for, and that each holds the same
// intact batches from the log's start to the current high-water mark.
func (c *Client) Verify(ctx context.Context, l *control.Log, s control.ShardDocument) Verdict {
	v := Verdict{Shard: s.Shard}
	err := c.RetryShard(ctx, l, s, func(s control.ShardDocument) (err error) {
		v.Replicas = s.Replicas
		switch {
		case len(s.Lost) > 0:
			return code.New(code.Unavailable, "the copy on %s is lost", strings.Join(s.Lost, " and "))
		case len(s.Replicas) < l.Replicas:
			return code.New(code.Unavailable, "%d of %d replicas exist", len(s.Replicas), l.Replicas)
		}
		v.Batches, err = c.verify(ctx, wire.ReadCopy{Log: l.ID, Shard: s.Shard}, s)
		return err
	})
	if v.OK = err == nil; !v.OK {
		v.Problem = err.Error()
	}
	return v
}

func (c *Client) verify(ctx context.Context, r wire.ReadCopy, s control.ShardDocument) (uint64, error) {
	before, err := c.bounds(ctx, s.Leader, r, wire.CopyCommitted)
	if err != nil || (before.Until == 0 && len(s.Replicas) == 1) {
		return 0, err
	}
	for _, broker := range s.Replicas {
		if err := c.awaitReplica(ctx, broker, r, before); err != nil {
			return 0, fmt.Errorf("%s: %w", broker, err)
		}
	}
	r.Kind, r.From, r.Until = wire.CopyDigests, before.From, before.Until
	var replicas []*digests
	for _, broker := range s.Replicas {
		stream, err := c.Open(ctx, broker, r)
		if err != nil {
			return 0, fmt.Errorf("%s: %w", broker, err)
		}
		defer stream.Close()
		replicas = append(replicas, &digests{broker: broker, fetch: func() ([]byte, error) {
			var f wire.CopyData
			_, err := stream.Next(ctx, &f)
			return f.Data, err
		}})
	}
	result, fault := compare(replicas)
	if errors.Is(fault, code.Quarantined) {
		return result.batches, fault
	}
	// In the weaker ack modes, a new leader may have replaced some of the batches.
	after, err := c.bounds(ctx, s.Leader, r, wire.CopyCommitted)
	switch {
	case err != nil:
	case fault != nil:
		err = fault
	case result.lacking != "" && result.absent >= after.From:
		err = code.New(code.Unavailable, "%s lacks batch %d", result.lacking, result.absent)
	}
	return result.batches, err
}

// awaitReplica waits for a replica to reach the leader's bounds. Once it has a batch of the leader's
// generation, it has also truncated any divergent tail.
func (c *Client) awaitReplica(
	ctx context.Context, broker string, r wire.ReadCopy, want wire.CopyBounds,
) error {
	var failed error // left to the caller's retries, which look the replicas up again
	lagging := c.Retry(ctx, func(bool) error {
		var have wire.CopyBounds
		have, failed = c.bounds(ctx, broker, r, wire.CopyStored)
		if failed == nil && (have.Until < want.Until || have.Generation < want.Generation) {
			return code.New(code.Unavailable, "the copy lags at batch %d of %d", have.Until, want.Until)
		}
		return nil
	})
	return errors.Join(failed, lagging)
}

func (c *Client) bounds(
	ctx context.Context, broker string, r wire.ReadCopy, kind wire.CopyKind,
) (b wire.CopyBounds, err error) {
	r.Kind = kind
	s, err := c.Open(ctx, broker, r)
	if err != nil {
		return b, err
	}
	defer s.Close()
	_, err = s.Next(ctx, &b)
	return b, err
}

// Locator shares the latest placement of a log among its shards' requests. After a failover, each would
// otherwise wait for its own dial of the dead broker. It is safe for concurrent use.
type Locator struct {
	client *Client
	log    *control.Log
	first  func() error // the first lookup, which runs once
	shards atomic.Pointer[[]control.ShardDocument]
}

// Locate returns a locator that looks the log up at its first use.
func (c *Client) Locate(ctx context.Context, log *control.Log) *Locator {
	l := &Locator{client: c, log: log}
	once := sync.OnceValue(func() error {
		return c.Retry(ctx, func(bool) error { return l.refresh(ctx) })
	})
	turn := make(chan struct{}, 1) // a wait for the mutex of once would stop virtual time
	l.first = func() error {
		turn <- struct{}{}
		defer func() { <-turn }()
		return once()
	}
	return l
}

func (l *Locator) refresh(ctx context.Context) error {
	shards, err := l.client.Shards(ctx, l.log)
	if err == nil {
		l.shards.Store(&shards)
	}
	return err
}

// Retry is like [Client.RetryShard], and starts from the latest lookup of any shard.
func (l *Locator) Retry(ctx context.Context, shard int, try func(control.ShardDocument) error) error {
	if err := l.first(); err != nil {
		return err
	}
	return l.client.Retry(ctx, func(again bool) error {
		if again {
			if err := l.refresh(ctx); err != nil {
				return err
			}
		}
		return try((*l.shards.Load())[shard])
	})
}

// digests is a position in the digests of one replica.
type digests struct {
	broker string
	fetch  func() ([]byte, error) // returns whole digests, or none at the end
	rest   []byte
	ended  bool
}

// peek returns the sequence of the next digest, or math.MaxUint64 at the end.
func (d *digests) peek() (sequence uint64, err error) {
	if len(d.rest) == 0 && !d.ended {
		if d.rest, err = d.fetch(); err != nil {
			return 0, fmt.Errorf("%s: %w", d.broker, err)
		}
		d.ended = len(d.rest) == 0
	}
	if len(d.rest) < wire.CopyDigestSize {
		return math.MaxUint64, nil
	}
	return binary.LittleEndian.Uint64(d.rest), nil
}

// comparison is the result of [compare].
type comparison struct {
	batches uint64 // batches that all replicas have
	// absent is the last batch that only some replicas have, and lacking one of the others. That is
	// a fault unless retention has deleted the batch.
	absent  uint64
	lacking string
}

// compare merges the digests by sequence, and returns an error for the first batch that differs.
func compare(replicas []*digests) (c comparison, err error) {
	next := make([]uint64, len(replicas))
	for {
		first := 0
		for i, r := range replicas {
			if next[i], err = r.peek(); err != nil {
				return c, err
			}
			if next[i] < next[first] {
				first = i
			}
		}
		sequence := next[first]
		if sequence == math.MaxUint64 {
			return c, nil
		}
		want, everywhere := replicas[first].rest[:wire.CopyDigestSize], true
		for i, r := range replicas {
			if next[i] != sequence {
				c.absent, c.lacking, everywhere = sequence, r.broker, false
				continue
			}
			var same bool
			if r.rest, same = bytes.CutPrefix(r.rest, want); !same {
				return c, fmt.Errorf("batch %d differs between %s and %s",
					sequence, replicas[first].broker, r.broker)
			}
		}
		if everywhere {
			c.batches++
		}
	}
}
