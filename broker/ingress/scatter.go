// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/router"
	"margay.dev/router/hash"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// A read by key asks only the key's home shard, which is wrong once a Kafka producer has put a key
// elsewhere. These steps keep it from returning an old value:
//
//  1. Before a misplaced record, the Kafka listener sends Scatter. Its broker relays that to the log's
//     other leaders, in its own name. The control plane takes no part.
//  2. Each shard commits its new [shard.Placement].
//  3. The listener publishes the record once its shard and the key's home have done so.
//  4. A scattered shard refuses every request that assumes one shard per key.
//  5. A client that is refused sends GetNewest or ListNewest to all shards, and compares the results.
//
// See stored_survey.go for the logs that were written without step 1, and place.go for an operator's changes.

const (
	// placementTimeout bounds a Scatter or Survey in the shards of one broker.
	placementTimeout = 2500 * time.Millisecond
	// relayTimeout also covers the connection to that broker.
	relayTimeout = placementTimeout + 500*time.Millisecond
)

// Consequences of scattered keys, as errors state them.
const (
	noHomeReads = "this request would read only one of them, so read the newest record of all shards"
	noWatches   = "a watch cannot order their changes, so subscribe with a key filter instead"
	noFinds     = "a search for one key would read only one of them, so search by prefix instead"
)

// requireHome returns an error unless the shard holds all records of the keys whose home it is.
func (l *lane) requireHome(ctx context.Context, s *host.Shard, consequence string) error {
	if keysMoved(logOf(l.conn.srv.cfg.Table.Load(), s.Ref.Log)) {
		return shard.ErrKeysMoved(consequence).With(code.DetailShard, uint64(s.Ref.Shard))
	}
	placement := s.Placement()
	if placement == shard.PlacementUnknown && l.conn.srv.cfg.KafkaEnabled {
		var pending bool
		placement, pending = l.conn.surveyed(ctx, s)
		if pending {
			return code.New(code.Opening, "the log's shards are being searched for keys that Kafka producers have misplaced").Retry(retrySurvey)
		}
	}
	if placement.Scattered() {
		return shard.ErrScattered(consequence).With(code.DetailShard, uint64(s.Ref.Shard))
	}
	return nil
}

// homeIn returns the function that gives a key's home in a log.
func homeIn(info *control.Log) func(key []byte) uint32 {
	place := hash.Shard
	if info.Partitioner == control.PartitionerMurmur2 {
		place = hash.Murmur2Shard
	}
	return func(key []byte) uint32 { return place(key, info.Shards) }
}

// placementResult is the outcome of a Scatter or Survey in some shards.
type placementResult struct {
	wire.Placement
	reading bool // a surveyed shard has not read all of its log yet
}

func (r *placementResult) add(other placementResult) {
	r.Scattered = r.Scattered || other.Scattered
	r.Missing = append(r.Missing, other.Missing...)
	r.reading = r.reading || other.reading
}

// complete reports whether every shard has done what was asked.
func (r *placementResult) complete() bool { return len(r.Missing) == 0 && !r.reading }

// canScatter reports whether Kafka producers can misplace a log's keys. They cannot see a log in
// memory, and are refused by a cache that places keys by XXH64.
func canScatter(info *control.Log) bool {
	strict := info.Keep == control.KeepNewest && info.Partitioner != control.PartitionerMurmur2
	return info.Shards > 1 && info.Storage != control.StorageMemory && !strict
}

// fromBroker reports whether the caller has a token that this broker made for itself or its peers. A
// token of a user is signed, or belongs to a tenant.
func (c *conn) fromBroker() bool {
	claims := c.claims.Load()
	return claims.KeyID == "" && claims.Tenant == ""
}

// scatter serves a Scatter from another broker, or from a client that may publish all keys.
func (l *lane) scatter(ctx context.Context, f *wire.Scatter) (wire.Frame, error) {
	rl, found := l.conn.srv.cfg.Table.Load().ByID(router.LogID(f.Log))
	limited, err := l.grantedOf(l.conn.claims.Load(), rl, found, token.Write, token.Publish)
	if err != nil && (!found || !l.conn.fromBroker()) {
		return nil, err
	}
	if limited {
		return nil, errMayNotScatter(rl)
	}
	if !canScatter(infoOf(rl)) {
		return nil, errCannotScatter(rl)
	}
	if len(f.Shards) > 0 {
		result := l.conn.srv.inShards(ctx, f.Log, f.Shards, declare)
		return &result.Placement, nil
	}
	local := localShards(rl)
	if slices.ContainsFunc(local, func(s *host.Shard) bool { return s.Placement() == shard.PlacementAnnounced }) {
		return &wire.Placement{Scattered: true}, nil // even if other shards are down now
	}
	result := l.conn.srv.declareEverywhere(ctx, rl)
	if result.complete() {
		for _, s := range local {
			s.PlacementTracker().RaiseLater(shard.PlacementAnnounced)
		}
	}
	return &result.Placement, nil
}

// errMayNotScatter refuses a client whose grant is limited to keys. A scattered log would lose its
// conditions, counters and watches for all keys.
func errMayNotScatter(rl *router.Log) *code.Error {
	return code.New(code.PermissionDenied, "the token is limited to some keys of %s, so each key must go to the partition that the log's "+
		"partitioner selects: use murmur2 in the log and in the producer, or grant publish on all keys", rl.Name)
}

func errCannotScatter(rl *router.Log) *code.Error {
	return code.New(code.BadRequest, "the keys of %s cannot be scattered: it has one shard, is in memory, "+
		"or is a cache with the partitioner xxh64", rl.Name)
}

// declare is the work of a Scatter in one shard.
func declare(ctx context.Context, s *host.Shard) (scattered bool, err error) {
	return true, s.PlacementTracker().Change(ctx, shard.PlaceDeclare)
}

func (s *Server) declareEverywhere(ctx context.Context, rl *router.Log) placementResult {
	request := func(shards []uint32) wire.Frame { return &wire.Scatter{Log: batch.LogID(rl.ID), Shards: shards} }
	return s.atLeaders(ctx, rl, declare, request)
}

func localShards(rl *router.Log) (local []*host.Shard) {
	for i := range rl.Shards {
		if s, ok := rl.Shards[i].Handle.(*host.Shard); ok {
			local = append(local, s)
		}
	}
	return local
}

// shardWork does a Scatter or Survey in one shard, and reports whether the shard is scattered.
type shardWork func(ctx context.Context, s *host.Shard) (scattered bool, err error)

// concurrently calls part(0) to part(n-1) and combines their results.
func concurrently(n int, part func(i int) placementResult) (all placementResult) {
	results := make([]placementResult, n)
	var running sync.WaitGroup
	for i := range results {
		running.Go(func() { results[i] = part(i) })
	}
	running.Wait()
	for _, r := range results {
		all.add(r)
	}
	return all
}

// inShards does the work in shards that this broker should lead.
func (s *Server) inShards(ctx context.Context, id batch.LogID, shards []uint32, work shardWork) placementResult {
	ctx, cancel := context.WithTimeout(ctx, placementTimeout)
	defer cancel()
	m := s.cfg.Table.Load()
	return concurrently(len(shards), func(i int) (r placementResult) {
		target, refused := led(m, id, shards[i])
		if refused != nil {
			r.Missing = shards[i : i+1]
			return r
		}
		scattered, err := work(ctx, target)
		switch err := checkRead(target, err); {
		case err == nil:
			r.Scattered = scattered
		case errors.Is(err, host.ErrScanning):
			r.reading = true
		default:
			r.Missing = shards[i : i+1]
		}
		return r
	})
}

// atLeaders does the work in all shards of a log: directly in this broker's, and with a request to
// each other leader.
func (s *Server) atLeaders(ctx context.Context, rl *router.Log, work shardWork, request func([]uint32) wire.Frame) placementResult {
	byLeader := map[string][]uint32{}
	for i, route := range rl.Shards {
		leader := cmp.Or(route.Leader, s.cfg.Node) // inShards fails a shard without a leader
		byLeader[leader] = append(byLeader[leader], uint32(i))
	}
	leaders := slices.Sorted(maps.Keys(byLeader))
	return concurrently(len(leaders), func(i int) (r placementResult) {
		shards := byLeader[leaders[i]]
		if leaders[i] == s.cfg.Node {
			return s.inShards(ctx, batch.LogID(rl.ID), shards, work)
		}
		switch err := s.callLeader(ctx, &rl.Shards[shards[0]], request(shards), &r.Placement); {
		case err == nil:
		case errors.Is(err, code.Opening):
			r.reading = true
		default:
			r.Placement = wire.Placement{Missing: shards}
		}
		return r
	})
}

// callLeader sends one request to another broker, on a connection of its own.
func (s *Server) callLeader(ctx context.Context, route *router.Shard, request, response wire.Frame) error {
	peers := s.cfg.Peers
	if peers == nil || peers.Dial == nil || peers.RelayToken == nil {
		return code.New(code.Unavailable, "this broker cannot connect to others")
	}
	relayToken, met := peers.RelayToken(route.Leader)
	if !met {
		return code.New(code.Unavailable, "broker %s has not been reachable", route.Leader)
	}
	return s.callBroker(ctx, route.Address, relayToken, request, response)
}

// callBroker is like callLeader, with any token. The caller has checked that this broker can dial others.
func (s *Server) callBroker(ctx context.Context, address, tok string, request, response wire.Frame) error {
	ctx, cancel := context.WithTimeout(ctx, relayTimeout)
	defer cancel()
	conn, err := s.cfg.Peers.Dial(ctx, address)
	if err != nil {
		return err
	}
	disconnect := func() { _ = conn.Close(code.Closed, "") } // the connection ends either way
	defer disconnect()
	defer context.AfterFunc(ctx, disconnect)()
	u := &upstream{conn: conn}
	if err := u.authenticate(ctx, tok); err != nil {
		return code.New(code.Unavailable, "authenticate at broker %s: %v", address, err) // its code is not the request's
	}
	return u.control.Call(request, response)
}
