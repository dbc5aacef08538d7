// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/client"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
	"margay.dev/wire/wait"
)

const (
	// compactWithin bounds one request. It is below [brokerTimeout], so that the caller gets the progress.
	compactWithin = 3500 * time.Millisecond
	// leadersWithin is the part of that in which the leaders are asked again.
	leadersWithin = 1500 * time.Millisecond
	compactPoll   = 50 * time.Millisecond
	// maxReasons bounds the shards that a response names.
	maxReasons = 10
)

type compactInput struct {
	LogInput
	Body *control.CompactRequest
}

func (d dataRoutes) registerCompaction() {
	op := logOperation("compact", token.Manage)("compact-log", http.MethodPost, "", "Erase the deleted data of a cache or a queue from the disks")
	op.Description = "Returns the progress within a few seconds. While the state is running or waiting, repeat the request with its id."
	huma.Register(d.huma, d.operation(op), d.compact)
}

func (d dataRoutes) compact(ctx context.Context, in *compactInput) (*payload[control.Compaction], error) {
	name := in.key()
	if _, err := d.cfg.Cluster.LogState(ctx, name); err != nil { // the log must exist
		return nil, d.fail(ctx, err)
	}
	id := max(rand.Uint64(), 1)
	if in.Body != nil && in.Body.ID != "" {
		var err error
		id, err = strconv.ParseUint(in.Body.ID, 16, 64)
		if err != nil || id == 0 {
			return nil, d.fail(ctx, code.New(code.BadRequest, "id %.40q is not that of a compaction: leave it out to begin one", in.Body.ID))
		}
	}
	log := control.FullName(name.Tenant, name.Namespace, name.Name)
	var out payload[control.Compaction]
	err := d.withBrokers(ctx, token.Grant{Actions: []token.Action{token.Manage}, Resource: log}, func(ctx context.Context, b Brokers) (err error) {
		out.Body, err = d.advanceCompaction(ctx, b, log, id)
		return err
	})
	out.Body.ID = fmt.Sprintf("%016x", id)
	return &out, err
}

// advanceCompaction begins or continues the compaction with an id, and returns its progress. It takes two steps:
//
//  1. Each shard's leader compacts, and reports where its files then begin.
//  2. Each broker confirms that it has nothing older. That includes brokers without a replica, because a copy that
//     has moved away may still be on their disks. So a broker that is down, or too old to know the request, keeps
//     the state at "waiting".
func (d dataRoutes) advanceCompaction(ctx context.Context, b Brokers, log string, id uint64) (control.Compaction, error) {
	ctx, cancel := context.WithTimeout(ctx, compactWithin)
	defer cancel()
	logID, shards, err := d.compactLeaders(ctx, b, log, id)
	if err != nil {
		return control.Compaction{}, err
	}
	result := control.Compaction{State: control.CompactionRunning}
	for i, s := range shards {
		if s.Reason != "" && len(result.Reasons) < maxReasons {
			result.Reasons = append(result.Reasons, fmt.Sprintf("shard %d: %s", i, s.Reason))
		}
	}
	if hasState(shards, wire.CompactionRunning) {
		return result, nil
	}
	var extents []wire.CopyExtent
	for _, s := range shards {
		extents = append(extents, s.Extent)
		addKept(&result.Kept, s.Kept)
	}
	result.State = control.CompactionErased
	if hasState(shards, wire.CompactionHeld) {
		result.State = control.CompactionHeld
	}
	for i, erased := range d.eraseAll(ctx, b, logID, extents) {
		if erased.Pending != "" {
			result.State = control.CompactionWaiting
			result.Reasons = append(result.Reasons, fmt.Sprintf("broker %s: %s", b.Nodes[i].Name, erased.Pending))
		}
		if erased.Lost {
			result.Lost = append(result.Lost, b.Nodes[i].Name)
		}
	}
	return result, nil
}

func hasState(shards []wire.Compaction, state wire.CompactionState) bool {
	return slices.ContainsFunc(shards, func(s wire.Compaction) bool { return s.State == state })
}

// compactLeaders asks the leaders until all have ended, or for leadersWithin.
func (d dataRoutes) compactLeaders(ctx context.Context, b Brokers, log string, id uint64) (batch.LogID, []wire.Compaction, error) {
	c, err := d.cfg.DataPlane.Connect(ctx, b)
	if err != nil {
		return batch.LogID{}, nil, err
	}
	defer c.Close()
	for began := time.Now(); ; {
		logID, shards, err := client.Internal.Compact(ctx, c, log, id)
		if err != nil || !hasState(shards, wire.CompactionRunning) || time.Since(began) > leadersWithin {
			return logID, shards, err
		}
		if !wait.Sleep(ctx, compactPoll) {
			return logID, shards, nil
		}
	}
}

// eraseAll returns the response of each of b.Nodes. A failure becomes the response's Pending.
func (d dataRoutes) eraseAll(ctx context.Context, b Brokers, log batch.LogID, extents []wire.CopyExtent) []wire.Erased {
	responses := make([]wire.Erased, len(b.Nodes))
	var wg sync.WaitGroup
	for i, n := range b.Nodes {
		wg.Go(func() {
			request := &wire.Erase{Log: log, Broker: n.Name, Extents: extents}
			err := d.cfg.DataPlane.WithLane(ctx, n, b.Token, func(call BrokerCall) error { return call(request, &responses[i]) })
			if err != nil {
				responses[i] = wire.Erased{Pending: whyNotErased(code.From(err))}
			}
		})
	}
	wg.Wait()
	return responses
}

func whyNotErased(err *code.Error) string {
	switch err.Code {
	case code.BadRequest, code.NotFound, code.PermissionDenied:
		return err.Message
	default:
		// The cause is left out, because a caller takes a change of this text for progress.
		return "it is down or does not respond: start it, or remove it and wipe its disk"
	}
}

func addKept(sum *control.Kept, k wire.Kept) {
	sum.Records += k.Records
	sum.DeadLetters += k.DeadLetters
	sum.Replies += k.Replies
	sum.Tombstones += k.Tombstones
	sum.DedupIDs += k.DedupIDs
	sum.Schedules += k.Schedules
	sum.LastRecords += k.LastRecords
}
