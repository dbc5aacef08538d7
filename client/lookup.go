// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Info describes a log.
type Info struct {
	// ID is random and never reused, so it distinguishes a log from a later one with the same name.
	ID batch.LogID
	// Name is the full name: tenant/namespace/name.
	Name   string
	Shards int
	// Ack is the log's acknowledgement level, and MinAck the lowest that a publisher may request.
	Ack, MinAck AckLevel
	Fsync       wire.Fsync
	Storage     wire.Storage
	// Partitioner is the hash that maps keys to shards. It means nothing for a log of one shard.
	Partitioner wire.Partitioner
	// Keep selects the records that the log retains.
	Keep wire.Keep
}

// Offsets is the readable range of a shard, from Earliest up to but excluding Latest. In a cache
// or queue, compaction leaves holes in that range.
type Offsets struct {
	Shard            uint32
	Generation       uint64
	Earliest, Latest uint64
	// AppendTime of the last batch; zero when there is none.
	AppendTime time.Time
}

// fullName places a short name in the client's tenant and namespace. It resolves the real name of a
// Kafka topic to that of its log.
func (c *Client) fullName(name string) (string, *Error) {
	t, n, base, err := control.SplitName(control.StoredName(name), c.cfg.tenant, c.cfg.namespace)
	if err != nil {
		return "", code.New(code.BadRequest, "%w", err)
	}
	return control.FullName(t, n, base), nil
}

// lookup resolves a name and caches the log's routes.
func (c *Client) lookup(ctx context.Context, name string) (*wire.LogInfo, *Error) {
	full, e := c.fullName(name)
	if e != nil {
		return nil, e
	}
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	info := &wire.LogInfo{}
	if e := c.caller.call(ctx, &wire.Lookup{Name: full}, info); e != nil {
		return nil, e.InLog(name)
	}
	if len(info.Shards) == 0 {
		return nil, code.New(code.Protocol, "lookup %s: the response lists no shards", full)
	}
	c.router.Learn(info)
	return info, nil
}

// Info looks up a stream.
func (c *Client) Info(ctx context.Context, name string) (*Info, error) {
	i, err := c.lookup(ctx, name)
	if err != nil {
		return nil, err
	}
	return &Info{
		ID: i.Log, Name: i.Name, Shards: len(i.Shards), Ack: i.Ack, MinAck: i.MinAck, Fsync: i.Fsync, Storage: i.Storage,
		Partitioner: i.Partitioner, Keep: i.Keep,
	}, nil
}

// Offsets returns the readable range of each shard.
func (c *Client) Offsets(ctx context.Context, name string) ([]Offsets, error) {
	i, err := c.lookup(ctx, name)
	if err != nil {
		return nil, err
	}
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	shards, err := c.readable(ctx, i.Log, firstShards(len(i.Shards)), probeOffsets)
	if err != nil {
		return nil, err
	}
	all := make([]Offsets, len(shards))
	err = inWaves(len(shards), func(s int) *Error {
		shard := shards[s]
		var ok wire.OffsetsOk
		if err := c.caller.call(ctx, &wire.Offsets{Log: i.Log, Shard: shard}, &ok); err != nil {
			return err.InLog(name)
		}
		all[s] = Offsets{Shard: shard, Generation: ok.Generation, Earliest: ok.Earliest, Latest: ok.Latest, AppendTime: timeOrZero(ok.AppendTime)}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

// limits are the bounds of the broker that the client is connected to.
func (c *Client) limits() batch.Limits {
	lim := batch.Limits{
		Batch: batch.MaxBatch, Record: batch.MaxRecord, Key: batch.MaxKey,
		Headers: batch.MaxHeaders, HeaderBytes: batch.MaxHeaderBytes, Records: batch.MaxRecords,
	}
	told := c.router.Hello().Limits
	lower := func(v *int, limit int) {
		if limit > 0 {
			*v = min(*v, limit)
		}
	}
	lower(&lim.Batch, int(told.MaxBatch))
	lower(&lim.Batch, int(told.MaxFrame)-wire.PublishHead)
	lower(&lim.Batch, int(told.MaxInFlight)-wire.PublishHead)
	lower(&lim.Record, int(told.MaxRecord))
	lower(&lim.Key, int(told.MaxKey))
	lower(&lim.Headers, int(told.MaxHeaders))
	lower(&lim.HeaderBytes, int(told.MaxHeaderBytes))
	return lim
}

// limits are the bounds on what a producer may send.
type limits = batch.Limits
