// SPDX-License-Identifier: Apache-2.0

package groupapi

import (
	"context"
	"errors"
	"time"

	"margay.dev/kafka/internal/coordinator"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/link"
	"margay.dev/kafka/internal/memory"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/token"
)

// rollbackTimeout limits the search for the offsets at which a group's partitions were rolled back.
const rollbackTimeout = 5 * time.Second

// rewind moves a group's offsets in the asked topics back to where their shards were rolled back, and
// stores the result. Records beyond that point are new, so a consumer that resumed from its commit
// would skip them. Only a shard's leader knows the point.
func (h *Handler) rewind(ctx context.Context, shard *coordinator.Shard, n groupstore.Name, offsets coordinator.Offsets, asked map[string][]int32) (coordinator.Offsets, int16) {
	suspect, routes := map[groupstore.Partition]router.Shard{}, h.Catalog.Routes().Load()
	for p, o := range offsets {
		l, found := routes.ByID(router.LogID(p.Log))
		if !found || asked[o.Topic] == nil || o.Generation == 0 || o.Offset <= 0 || int(p.Shard) >= len(l.Shards) {
			continue
		}
		// A user who cannot fetch has no position to resume, and may not ask the leader.
		route := l.Shards[p.Shard]
		if group.RolledBack(group.Era(o.Generation), group.Era(route.Generation)) && h.User.Claims().AllowsKey(token.Subscribe, l.Name, nil) {
			suspect[p] = route
		}
	}
	if len(suspect) == 0 {
		return offsets, errcode.None
	}
	rewinds, err := h.findRewinds(ctx, suspect, offsets)
	if err != nil {
		h.Report("cannot check a Kafka group's offsets after a restore or a forced promotion; its clients will retry",
			"tenant", n.Tenant, "namespace", n.Namespace, "group", n.Group, "error", err)
		return nil, errcode.CoordinatorLoadInProgress
	}
	return shard.Rewind(ctx, n, rewinds)
}

func (h *Handler) findRewinds(ctx context.Context, suspect map[groupstore.Partition]router.Shard, offsets coordinator.Offsets) (map[groupstore.Partition]coordinator.Rewind, error) {
	ctx, cancel := context.WithTimeout(ctx, rollbackTimeout)
	defer cancel()
	var peers link.Router
	defer peers.Close()
	rewinds := map[groupstore.Partition]coordinator.Rewind{}
	for p, route := range suspect {
		leader, err := h.leaderLink(ctx, &peers, route)
		if err != nil {
			return nil, err
		}
		r := coordinator.Rewind{From: offsets[p], Generation: route.Generation}
		r.To, err = survivingOffset(ctx, leader, p, r.From)
		if err != nil {
			return nil, err
		}
		rewinds[p] = r
	}
	return rewinds, nil
}

// leaderLink returns a connection of the user to a shard's leader. It sets up peers on first use.
func (h *Handler) leaderLink(ctx context.Context, peers *link.Router, route router.Shard) (*link.Conn, error) {
	if route.Leader == h.Catalog.Node() {
		return h.User.Link, nil
	}
	if route.Address == "" {
		return nil, code.New(code.Unavailable, "the shard has no leader that this broker can reach")
	}
	if peers.Token == "" {
		// The token of the connection may be one that only this broker accepts.
		plane, err := h.User.ControlPlane()
		if err != nil {
			return nil, err
		}
		defer plane.Close()
		issued, err := plane.Exchange(ctx)
		if err != nil {
			return nil, err
		}
		peers.Token, peers.Dial = issued.Token, h.DialBroker
	}
	return peers.Conn(ctx, route.Address)
}

// survivingOffset returns a committed offset, or the lower one at which its history was truncated.
func survivingOffset(ctx context.Context, n *link.Conn, p groupstore.Partition, o groupstore.Offset) (int64, error) {
	start := wire.Start{Shard: p.Shard, Kind: wire.StartOffset, At: uint64(o.Offset), Generation: o.Generation}
	sub, err := n.Subscribe(ctx, &wire.Subscribe{Log: p.Log, Shards: []wire.Start{start}, UntilMark: true}, new(memory.Fetch), make(chan struct{}, 1))
	switch {
	case err == nil:
		sub.Close()
	case errors.Is(err, code.Cut):
		at, _ := code.From(err).Details.Get(code.DetailResumeAt)
		return int64(at), nil
	case !errors.Is(err, code.OutOfRange): // the consumer's fetch reports that
		return 0, err
	}
	return o.Offset, nil
}
