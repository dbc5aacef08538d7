// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"encoding/json"
	"net"
	"sync"
	"time"

	"margay.dev/kafka/internal/coordinator"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/txn"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

// This file carries the calls between a transaction's coordinator and its participants. They use the
// brokers' own tokens, so they work while the control plane is down.

// callTimeout limits one attempt. It exceeds the time after which the receiving broker gives up.
const callTimeout = 6 * time.Second

// maxTenantCalls limits one tenant's concurrent calls to one broker. All tenants share the connection, on
// which the broker serves 32 times as many.
const maxTenantCalls = 1024

// listenerCall is the body of a [wire.ListenerCall], in JSON. It changes a group's slot, or else asks a
// transaction's coordinator for the outcome of Change. The reply is a [txn.Standing].
type listenerCall struct {
	ID     groupstore.Name `json:"id"`
	Group  string          `json:"group,omitempty"`
	Change txn.Change      `json:"change"`
	// Expire asks the coordinator to abort the transaction first. Some releases ignore it.
	Expire bool `json:"expire,omitempty"`
	// AskSettled makes ID the name of a group, and asks only for [txn.Standing.Settled]. Some releases
	// ignore it, and report a transaction that they do not know.
	AskSettled bool `json:"ask_settled,omitempty"`
}

// receiver returns the group or the transactional id whose coordinator serves the call.
func (c *listenerCall) receiver() groupstore.Name {
	n := c.ID
	if c.Group != "" {
		n.Group = c.Group
	}
	return n
}

// deliver implements txncoordinator.Config.Deliver.
func (t *transactions) deliver(ctx context.Context, id groupstore.Name, call txn.Call) error {
	p, change := call.Participant, call.Change
	if p.Group != "" {
		_, err := t.callListener(ctx, listenerCall{ID: id, Group: p.Group, Change: change})
		return err
	}
	// Only a catalog that has had the log can tell that it is deleted. A leader's refusal cannot.
	routes := t.srv.cfg.Broker.Routes().Load()
	if _, exists := routes.ByID(router.LogID(p.Log)); !exists && routes.Version() >= p.Catalog {
		return nil
	}
	request := &wire.Slot{
		Log: p.Log, Shard: p.Shard, Producer: slotProducer(change.Producer), Epoch: uint16(change.Epoch),
		Number: change.Number, Name: id.Group,
	}
	switch change.State {
	case batch.SlotOpen:
		request.Op = wire.SlotOpen
	case batch.SlotCommitted:
		request.Op = wire.SlotCommit
	case batch.SlotAborted:
		request.Op = wire.SlotAbort
	}
	return t.callLeader(ctx, id.Tenant, router.LogID(p.Log), p.Shard, request, &wire.Done{})
}

// slotProducer returns the producer id of a transactional producer's batches and slots. Kafka's 0 is a
// valid id, but a shard's is not.
func slotProducer(id int64) uint64 { return uint64(id) + 1 }

func (t *transactions) callListener(ctx context.Context, call listenerCall) (reply txn.Standing, err error) {
	cache := t.srv.groups.cache()
	if cache == nil {
		return reply, code.New(code.Unavailable, "the cache of Kafka groups does not exist")
	}
	body, _ := json.Marshal(call) // never fails for this type
	var response wire.ListenerReply
	err = t.callLeader(ctx, call.ID.Tenant, cache.ID, call.receiver().Shard(), &wire.ListenerCall{Body: body}, &response)
	if err != nil {
		return reply, err
	}
	return reply, json.Unmarshal(response.Body, &reply)
}

// serveListener serves a [listenerCall].
func (t *transactions) serveListener(ctx context.Context, body []byte) ([]byte, error) {
	var call listenerCall
	if err := json.Unmarshal(body, &call); err != nil {
		return nil, code.New(code.BadRequest, "read another Kafka listener's call: %w", err)
	}
	var reply txn.Standing
	led, failure := t.srv.groups.ledShard(ctx, call.receiver().Shard())
	switch {
	case failure != errcode.None:
	case call.AskSettled:
		var described coordinator.Description
		described, failure = led.Describe(ctx, call.ID)
		reply.Settled = described.State != group.Preparing && described.State != group.Completing
	case call.Group != "":
		failure = led.ChangeSlot(ctx, call.receiver(), call.ID.Group, call.Change)
	default:
		reply, failure = led.transactions.Outcome(ctx, call.ID, call.Change.Producer, call.Change.Number, call.Expire)
	}
	switch failure {
	case errcode.None:
		return json.Marshal(reply)
	case errcode.InvalidCommitOffsetSize:
		return nil, code.New(code.ProducersFull, "the group or its tenant has reached a limit of Kafka groups")
	}
	return nil, code.New(code.Unavailable, "the coordinator has changed or is busy (Kafka error %d)", failure)
}

// callLeader sends a request to a shard's leader, which may be this broker.
func (t *transactions) callLeader(ctx context.Context, tenant string, log router.LogID, shard uint32, request, response wire.Frame) error {
	route := t.route(log, shard)
	if route.Leader == "" {
		return code.New(code.Unavailable, "shard %d has no known leader", shard)
	}
	share := linkShare{route.Leader, tenant}
	if err := t.links.beginCall(share); err != nil {
		return err
	}
	defer t.links.endCall(share)
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	watching.Go(func() { // a leader that has failed sends no response
		t.srv.awaitRoutes(ctx, func() bool { return t.route(log, shard).Leader != route.Leader })
		cancel()
	})
	link, err := t.links.to(ctx, route)
	if err != nil {
		return err
	}
	return link.control.call(ctx, request, response)
}

// route returns a shard's route, which is zero if the shard is unknown.
func (t *transactions) route(log router.LogID, shard uint32) router.Shard {
	if l, found := t.srv.cfg.Broker.Routes().Load().ByID(log); found && int(shard) < len(l.Shards) {
		return l.Shards[shard]
	}
	return router.Shard{}
}

// dial connects to a shard's leader in this broker's name.
func (t *transactions) dial(ctx context.Context, to router.Shard) (*native, error) {
	cfg := &t.srv.cfg
	var conn session.Conn
	var err error
	token := cfg.Groups.Token()
	if to.Leader == cfg.Node {
		conn, err = cfg.Broker.Dial(ctx, &net.UnixAddr{Net: "memory", Name: "memory"})
	} else {
		dialer, ok := cfg.Groups.(PeerDialer)
		token = t.broker.RelayToken(to.Leader)
		if !ok || token == "" || to.Address == "" {
			return nil, code.New(code.Unavailable, "broker %s has not been reachable", to.Leader)
		}
		conn, err = dialer.DialBroker(ctx, to.Address)
	}
	if err != nil {
		return nil, err
	}
	n, err := greet(ctx, conn, "kafka transaction coordinator", features)
	if err != nil {
		return nil, err
	}
	if err := n.control.call(ctx, &wire.Auth{Token: token}, &wire.AuthOk{}); err != nil {
		n.close()
		return nil, err
	}
	return n, nil
}

// brokerLinks holds one connection to each broker. It is safe for concurrent use.
type brokerLinks struct {
	dial   func(context.Context, router.Shard) (*native, error)
	mu     sync.Mutex
	byNode map[string]*brokerLink
	calls  map[linkShare]int // in flight
	closed bool
}

// linkShare identifies one tenant's calls to one broker.
type linkShare struct{ node, tenant string }

// beginCall counts a call, unless its tenant has too many in flight. After nil, the caller must call endCall.
func (l *brokerLinks) beginCall(s linkShare) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.calls[s] >= maxTenantCalls {
		return code.New(code.TooMany, "the tenant's transactions have %d calls to broker %s in flight", maxTenantCalls, s.node)
	}
	if l.calls == nil {
		l.calls = map[linkShare]int{}
	}
	l.calls[s]++
	return nil
}

func (l *brokerLinks) endCall(s linkShare) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.calls[s]--
	if l.calls[s] == 0 {
		delete(l.calls, s)
	}
}

type brokerLink struct {
	turn   chan struct{} // held to use native
	native *native
}

// to returns the connection to a shard's leader, which it opens again if it has ended.
func (l *brokerLinks) to(ctx context.Context, route router.Shard) (*native, error) {
	link := l.link(route.Leader)
	if link == nil {
		return nil, code.New(code.ShuttingDown, "the Kafka listener has stopped")
	}
	select {
	case link.turn <- struct{}{}:
		defer func() { <-link.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if link.native != nil {
		if link.native.conn.Err() == nil {
			return link.native, nil
		}
		link.native.close()
	}
	var err error
	link.native, err = l.dial(ctx, route)
	return link.native, err
}

func (l *brokerLinks) link(node string) *brokerLink {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil
	}
	if l.byNode == nil {
		l.byNode = map[string]*brokerLink{}
	}
	if l.byNode[node] == nil {
		l.byNode[node] = &brokerLink{turn: make(chan struct{}, 1)}
	}
	return l.byNode[node]
}

func (l *brokerLinks) close() {
	l.mu.Lock()
	l.closed = true // so byNode no longer changes
	l.mu.Unlock()
	for _, link := range l.byNode {
		link.turn <- struct{}{} // never released, so that no connection is opened later
		if link.native != nil {
			link.native.close()
		}
	}
}
