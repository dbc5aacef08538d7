// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// WithPartialReads lets a read of several shards leave out the unavailable ones. It is meant for
// tools that inspect a cluster during an outage. By default such a read fails as a whole.
//
// It applies to [Client.Offsets], [Client.Cursors], [Cache.List], [Cache.Count], [Queue.Groups],
// [Group.Info], [Queue.Find], [Queue.Peek], [Group.Jobs] and [Group.DeadLetters]. Each first sends a
// small request to every shard. If a shard is quarantined or is not served within wait, the read calls
// skipped and continues without it. If no shard is served within twice that time, the read fails. A
// shard that fails later in the read also fails it. Concurrent reads may call skipped concurrently.
func WithPartialReads(wait time.Duration, skipped func(shard uint32, cause error)) Option {
	return option(func(c *config) {
		if wait <= 0 || skipped == nil {
			c.problems = append(c.problems, code.New(code.BadRequest, "WithPartialReads requires a positive wait and a function"))
		}
		c.partial = &partialReads{wait: wait, skipped: skipped, down: map[logShard]outage{}}
	})
}

// partialReads is the state of [WithPartialReads].
type partialReads struct {
	wait    time.Duration
	skipped func(shard uint32, cause error)

	mu   sync.Mutex
	down map[logShard]outage // known outages, so that consecutive reads wait for a shard only once
}

type logShard struct {
	log   batch.LogID
	shard uint32
}

type outage struct {
	cause *Error
	until time.Time
}

// probe returns a cheap request that needs the same grant as a read, and a frame for its response.
type probe func(log batch.LogID, shard uint32) (request, response wire.Frame)

func probeOffsets(log batch.LogID, shard uint32) (request, response wire.Frame) {
	return &wire.Offsets{Log: log, Shard: shard}, &wire.OffsetsOk{}
}

func probeGroups(log batch.LogID, shard uint32) (request, response wire.Frame) {
	return &wire.GroupQuery{Log: log, Shard: shard, Limit: 1}, &wire.GroupInfos{}
}

func probeKeys(filter wire.Filter, stale bool) probe {
	return func(log batch.LogID, shard uint32) (request, response wire.Frame) {
		return &wire.List{Log: log, Shard: shard, Stale: stale, KeysOnly: true, Filter: filter, Limit: 1}, &wire.Listed{}
	}
}

// readable returns the shards that a read should cover. Without [WithPartialReads], that is all.
func (c *Client) readable(ctx context.Context, log batch.LogID, shards []uint32, ask probe) ([]uint32, *Error) {
	p := c.cfg.partial
	if p == nil || len(shards) == 0 {
		return shards, nil
	}
	causes := p.recent(log, shards)
	for round := 0; ; round++ {
		limited, cancel := context.WithTimeout(ctx, p.wait)
		var probes sync.WaitGroup
		for i, shard := range shards {
			if round > 0 || causes[i] == nil {
				probes.Go(func() { causes[i] = c.outage(limited, ask, log, shard) })
			}
		}
		probes.Wait()
		cancel()
		if slices.Contains(causes, nil) && ctx.Err() == nil {
			return p.skip(log, shards, causes), nil
		}
		if round > 0 || ctx.Err() != nil {
			return nil, firstCause(ctx, causes)
		}
	}
}

// firstCause returns the error of a read that found no shard, or whose context has ended.
func firstCause(ctx context.Context, causes []*Error) *Error {
	if err := cmp.Or(causes...); err != nil {
		return err
	}
	return ended(ctx, Refused, "read the shards")
}

// outage returns why a shard is not served, or nil. Other errors are left for the read to report.
func (c *Client) outage(ctx context.Context, ask probe, log batch.LogID, shard uint32) *Error {
	request, response := ask(log, shard)
	err := c.caller.call(ctx, request, response)
	if err != nil && (err.Code == code.Quarantined || (err.Class != Fatal && !atLimit(err))) {
		return err
	}
	return nil
}

// recent returns, for each shard, the cause for which a recent read skipped it, or nil.
func (p *partialReads) recent(log batch.LogID, shards []uint32) []*Error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for key, o := range p.down {
		if time.Now().After(o.until) {
			delete(p.down, key)
		}
	}
	causes := make([]*Error, len(shards))
	for i, shard := range shards {
		causes[i] = p.down[logShard{log, shard}].cause
	}
	return causes
}

// skip reports the shards that have a cause, and returns the others.
func (p *partialReads) skip(log batch.LogID, shards []uint32, causes []*Error) (served []uint32) {
	for i, shard := range shards {
		if causes[i] == nil {
			served = append(served, shard)
			continue
		}
		p.mu.Lock()
		if key := (logShard{log, shard}); p.down[key].cause != causes[i] {
			p.down[key] = outage{causes[i], time.Now().Add(p.wait)}
		}
		p.mu.Unlock()
		p.skipped(shard, causes[i])
	}
	return served
}

// firstShards returns the shards 0 to n-1.
func firstShards(n int) []uint32 {
	all := make([]uint32, n)
	for i := range all {
		all[i] = uint32(i)
	}
	return all
}

// waveSize is a quarter of the requests that a broker lets one connection have pending.
const waveSize = 64

// inWaves is like [together], but runs at most waveSize calls at once, and stops after a wave with an error.
func inWaves(n int, f func(i int) *Error) *Error {
	for first := 0; first < n; first += waveSize {
		if err := together(min(waveSize, n-first), func(i int) *Error { return f(first + i) }); err != nil {
			return err
		}
	}
	return nil
}

// changeShards calls change concurrently for each index of shards. If it fails in only some of them,
// the error names those, and has class [Unknown].
func changeShards(shards []uint32, change func(i int) *Error) *Error {
	errs := make([]*Error, len(shards))
	_ = together(len(shards), func(i int) *Error {
		errs[i] = change(i)
		return nil
	})
	err := errorOfParts(errs)
	const most = 10
	var failed []string
	for i, e := range errs {
		if e != nil {
			failed = append(failed, strconv.FormatUint(uint64(shards[i]), 10))
		}
	}
	done := len(shards) - len(failed)
	if len(failed) == 0 || done == 0 {
		return err
	}
	if len(failed) > most {
		failed = append(failed[:most], "...")
	}
	e := *err
	e.Message = fmt.Sprintf("done in %d of %d shards, but not in shard %s: %s", done, len(shards), strings.Join(failed, ", "), e.Message)
	return &e
}
