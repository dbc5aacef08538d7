// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"errors"
	"time"

	"margay.dev/kafka/internal/consumergroup"
	"margay.dev/kafka/internal/coordinator"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

// rollbackTimeout limits the search for the offsets at which a group's partitions were rolled back.
const rollbackTimeout = 5 * time.Second

// PeerDialer is implemented by the [Groups] of a broker in a cluster. Without it, a coordinator cannot
// serve an offset in another broker's shard after that shard was rolled back.
type PeerDialer interface {
	// DialBroker connects to the address at which another broker serves native clients.
	DialBroker(ctx context.Context, address string) (session.Conn, error)
}

// topic implements [coordinator.Topics].
func (g *groupShards) topic(n groupstore.Name, topicName string) consumergroup.Topic {
	l, found := g.srv.cfg.Broker.Routes().Load().ByName(control.FullName(n.Tenant, n.Namespace, storedName(topicName)))
	if !found {
		return consumergroup.Topic{}
	}
	if t, visible := topicOf(l); !visible || t.name != topicName { // no client could resolve or fetch it
		return consumergroup.Topic{}
	}
	h := group.History{Log: [16]byte(l.ID)}
	for i := range l.Shards {
		h.Era += group.Era(l.Shards[i].Generation)
	}
	return consumergroup.Topic{History: h, Partitions: len(l.Shards)}
}

// rewind moves a group's offsets in the asked topics back to where their shards were rolled back, and
// stores the result. Records beyond that point are new, so a consumer that resumed from its commit
// would skip them. Only a shard's leader knows the point.
func (c *conn) rewind(ctx context.Context, shard *coordinator.Shard, n groupstore.Name, offsets coordinator.Offsets, asked map[string][]int32) (coordinator.Offsets, int16) {
	suspect, routes := map[groupstore.Partition]router.Shard{}, c.srv.cfg.Broker.Routes().Load()
	for p, o := range offsets {
		l, found := routes.ByID(router.LogID(p.Log))
		if !found || asked[o.Topic] == nil || o.Generation == 0 || o.Offset <= 0 || int(p.Shard) >= len(l.Shards) {
			continue
		}
		// A user who cannot fetch has no position to resume, and may not ask the leader.
		route := l.Shards[p.Shard]
		if group.RolledBack(group.Era(o.Generation), group.Era(route.Generation)) && c.user.claims().AllowsKey(token.Subscribe, l.Name, nil) {
			suspect[p] = route
		}
	}
	if len(suspect) == 0 {
		return offsets, errcode.None
	}
	rewinds, err := c.findRewinds(ctx, suspect, offsets)
	if err != nil {
		c.srv.report("cannot check a Kafka group's offsets after a restore or a forced promotion; its clients will retry",
			"tenant", n.Tenant, "namespace", n.Namespace, "group", n.Group, "error", err)
		return nil, errcode.CoordinatorLoadInProgress
	}
	return shard.Rewind(ctx, n, rewinds)
}

func (c *conn) findRewinds(ctx context.Context, suspect map[groupstore.Partition]router.Shard, offsets coordinator.Offsets) (map[groupstore.Partition]coordinator.Rewind, error) {
	ctx, cancel := context.WithTimeout(ctx, rollbackTimeout)
	defer cancel()
	var peers brokers
	defer peers.close()
	rewinds := map[groupstore.Partition]coordinator.Rewind{}
	for p, route := range suspect {
		leader, err := c.leaderLink(ctx, &peers, route)
		if err != nil {
			return nil, err
		}
		r := coordinator.Rewind{From: offsets[p], Generation: route.Generation}
		r.To, err = leader.survivingOffset(ctx, p, r.From)
		if err != nil {
			return nil, err
		}
		rewinds[p] = r
	}
	return rewinds, nil
}

// leaderLink returns a connection of the user to a shard's leader. It sets up peers on first use.
func (c *conn) leaderLink(ctx context.Context, peers *brokers, route router.Shard) (*native, error) {
	if route.Leader == c.srv.cfg.Node {
		return c.native, nil
	}
	dialer, ok := c.srv.cfg.Groups.(PeerDialer)
	if !ok || route.Address == "" {
		return nil, code.New(code.Unavailable, "the shard has no leader that this broker can reach")
	}
	if peers.token == "" {
		// The token of the connection may be one that only this broker accepts.
		plane, err := c.user.controlPlane()
		if err != nil {
			return nil, err
		}
		defer plane.Close()
		issued, err := plane.Exchange(ctx)
		if err != nil {
			return nil, err
		}
		peers.token, peers.dial = issued.Token, dialer.DialBroker
	}
	return peers.link(ctx, route.Address)
}

// survivingOffset returns a committed offset, or the lower one at which its history was truncated.
func (n *native) survivingOffset(ctx context.Context, p groupstore.Partition, o groupstore.Offset) (int64, error) {
	start := wire.Start{Shard: p.Shard, Kind: wire.StartOffset, At: uint64(o.Offset), Generation: o.Generation}
	sub, err := n.subscribe(ctx, &wire.Subscribe{Log: p.Log, Shards: []wire.Start{start}, UntilMark: true}, new(fetchMemory), make(chan struct{}, 1))
	switch {
	case err == nil:
		sub.close()
	case errors.Is(err, code.Cut):
		at, _ := code.From(err).Details.Get(code.DetailResumeAt)
		return int64(at), nil
	case !errors.Is(err, code.OutOfRange): // the consumer's fetch reports that
		return 0, err
	}
	return o.Offset, nil
}
