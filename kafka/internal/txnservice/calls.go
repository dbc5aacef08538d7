// SPDX-License-Identifier: Apache-2.0

package txnservice

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/txn"
	"margay.dev/kafka/internal/txncoordinator"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// This file carries the calls between a transaction's coordinator and its participants. They use the
// brokers' own tokens, so they work while the control plane is down.

// callTimeout limits one attempt. It exceeds the time after which the receiving broker gives up.
const callTimeout = 6 * time.Second

// listenerCall is the body of a [wire.ListenerCall], in JSON. It changes a group's slot, or else asks a
// transaction's coordinator for the outcome of Change. The reply is a [listenerReply].
type listenerCall struct {
	ID     groupstore.Name `json:"id"`
	Group  string          `json:"group,omitempty"`
	Change txn.Change      `json:"change"`
	// Expire asks the coordinator to abort the transaction first.
	Expire bool `json:"expire,omitempty"`
	// Share makes this a call about the share group that ID names; see [Service.CallShare].
	Share *json.RawMessage `json:"share,omitempty"`
}

// listenerReply is the body of a [wire.ListenerReply], in JSON.
type listenerReply struct {
	txn.Standing
	// Share is the reply to a call about a share group.
	Share json.RawMessage `json:"share,omitempty"`
}

// receiver returns the group or the transactional id whose coordinator serves the call.
func (c *listenerCall) receiver() groupstore.Name {
	n := c.ID
	if c.Group != "" {
		n.Group = c.Group
	}
	return n
}

// Deliver implements txncoordinator.Config.Deliver.
func (t *Service) Deliver(ctx context.Context, id groupstore.Name, call txn.Call) error {
	if group := call.Participant.Group; group != "" {
		_, err := t.callListener(ctx, listenerCall{ID: id, Group: group, Change: call.Change})
		return err
	}
	return t.deliverToShard(ctx, id, call.Participant, call.Change)
}

func (t *Service) deliverToShard(ctx context.Context, id groupstore.Name, p txn.Participant, change txn.Change) error {
	// Only a catalog that has had the log can tell that it is deleted. A leader's refusal cannot.
	routes := t.Catalog.Routes().Load()
	if _, exists := routes.ByID(router.LogID(p.Log)); !exists && routes.Version() >= p.Catalog {
		return nil
	}
	request := &wire.Slot{
		Log: p.Log, Shard: p.Shard, Producer: protocol.SlotProducer(change.Producer), Epoch: uint16(change.Epoch),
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

func (t *Service) callListener(ctx context.Context, call listenerCall) (reply listenerReply, err error) {
	cache := t.Groups.Cache()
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
func (t *Service) serveListener(ctx context.Context, body []byte) ([]byte, error) {
	var call listenerCall
	if err := json.Unmarshal(body, &call); err != nil {
		return nil, code.New(code.BadRequest, "read another Kafka listener's call: %w", err)
	}
	if call.Share != nil {
		return t.replyToShare(ctx, &call)
	}
	var standing txn.Standing
	led, failure := t.Groups.Led(ctx, call.receiver().Shard())
	switch {
	case failure != errcode.None:
	case call.Group != "":
		failure = led.ChangeSlot(ctx, call.receiver(), call.ID.Group, call.Change)
	default:
		standing, failure = led.Transactions.Outcome(ctx, call.ID, txncoordinator.Question{
			Producer: call.Change.Producer, Number: call.Change.Number, Expire: call.Expire,
		})
	}
	switch failure {
	case errcode.None:
		return json.Marshal(listenerReply{Standing: standing})
	case errcode.InvalidCommitOffsetSize:
		return nil, code.New(code.ProducersFull, "the group or its tenant has reached a limit of Kafka groups")
	}
	return nil, code.New(code.Unavailable, "the coordinator has changed or is busy (Kafka error %d)", failure)
}

// callLeader sends a request to a shard's leader, which may be this broker.
func (t *Service) callLeader(ctx context.Context, tenant string, log router.LogID, shard uint32, request, response wire.Frame) error {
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
		t.Catalog.AwaitRoutes(ctx, func() bool { return t.route(log, shard).Leader != route.Leader })
		cancel()
	})
	conn, err := t.links.to(ctx, route)
	if err != nil {
		return err
	}
	return conn.Control.Call(ctx, request, response)
}

// route returns a shard's route, which is zero if the shard is unknown.
func (t *Service) route(log router.LogID, shard uint32) router.Shard {
	if l, found := t.Catalog.Routes().Load().ByID(log); found && int(shard) < len(l.Shards) {
		return l.Shards[shard]
	}
	return router.Shard{}
}

// A broker has one handler for the calls of other listeners, so this package also carries those about the
// configs of share groups. It does not read them.

// ShareHandler serves a call about a share group on its coordinator, and returns the reply.
type ShareHandler func(ctx context.Context, n groupstore.Name, request json.RawMessage) (json.RawMessage, error)

// HandleShareCalls sets the handler for [Service.CallShare]. It must be called before [Service.Run].
func (t *Service) HandleShareCalls(h ShareHandler) { t.serveShare = h }

// CallShare sends a request to a group's coordinator.
func (t *Service) CallShare(ctx context.Context, n groupstore.Name, request json.RawMessage) (json.RawMessage, error) {
	reply, err := t.callListener(ctx, listenerCall{ID: n, Share: &request})
	return reply.Share, err
}

func (t *Service) replyToShare(ctx context.Context, call *listenerCall) ([]byte, error) {
	reply, err := t.serveShare(ctx, call.ID, *call.Share)
	if err != nil {
		return nil, err
	}
	return json.Marshal(listenerReply{Share: reply})
}
