// SPDX-License-Identifier: Apache-2.0

package shareapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"time"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/link"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	// leaderWait is how long after its start a request repeats the commands that leaders refuse.
	leaderWait  = 2 * time.Second
	leaderRetry = 50 * time.Millisecond
	// maxCalls limits the commands and queries that one request has in flight.
	maxCalls = 32
)

// leaders sends the commands and queries of one request to the leaders of shards, with the user's token. It
// is safe for concurrent use, and must be closed.
type leaders struct {
	h          *Handler
	retryUntil time.Time
	calls      chan struct{}
	peers      link.Router
	token      link.Memo[struct{}, struct{}] // sets peers.Token once
}

func (h *Handler) newLeaders() *leaders {
	return &leaders{h: h, retryUntil: time.Now().Add(leaderWait), calls: make(chan struct{}, maxCalls), peers: link.Router{Dial: h.DialBroker}}
}

func (l *leaders) close() { l.peers.Close() }

// connect returns a connection to a shard's current leader.
func (l *leaders) connect(ctx context.Context, t catalog.Topic, shard int) (*link.Conn, error) {
	log, found := l.h.Catalog.Routes().Load().ByID(router.LogID(t.ID))
	if !found {
		return nil, code.New(code.Deleted, "the topic has been deleted")
	}
	if shard >= len(log.Shards) {
		return nil, code.New(code.Unavailable, "this broker does not know the added shard yet")
	}
	route := log.Shards[shard]
	if route.Leader == l.h.Catalog.Node() {
		return l.h.user.Link, nil
	}
	if route.Address == "" {
		return nil, code.New(code.Unavailable, "the shard has no leader that this broker can reach")
	}
	_, err := l.token.Get(struct{}{}, func() (_ struct{}, err error) {
		l.peers.Token, err = l.h.clusterToken(ctx)
		return struct{}{}, err
	})
	if err != nil {
		return nil, code.New(code.Unavailable, "get a token for broker %s: %s", route.Leader, code.From(err).Message)
	}
	return l.peers.Conn(ctx, route.Address)
}

func (l *leaders) callOnce(ctx context.Context, t catalog.Topic, shard int, request, response wire.Frame) error {
	select {
	case l.calls <- struct{}{}:
		defer func() { <-l.calls }()
	case <-ctx.Done():
		return code.New(code.Timeout, "the request has run out of time")
	}
	conn, err := l.connect(ctx, t, shard)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, protocol.LookupTimeout)
	defer cancel()
	return conn.Control.Call(ctx, request, response)
}

// call sends a request to a shard's leader, and repeats it for a while if mayPass accepts its error.
func (l *leaders) call(ctx context.Context, t catalog.Topic, shard int, request, response wire.Frame, mayPass func(error) bool) error {
	for {
		err := l.callOnce(ctx, t, shard, request, response)
		if err == nil || !mayPass(err) || time.Now().After(l.retryUntil) {
			return err
		}
		if !wait.Sleep(ctx, leaderRetry) {
			return err
		}
	}
}

func isRefused(err error) bool {
	return code.From(err).Class == code.ClassRefused && !errors.Is(err, code.ReadOnly)
}

// queueGroup is a share group's queue group on one topic.
type queueGroup struct {
	leaders *leaders
	topic   catalog.Topic
	name    string
}

// state returns the queue group's state in a shard, or nil if it has none. exact is [wire.GroupQuery.Look].
func (q queueGroup) state(ctx context.Context, shard int, exact bool) (*wire.GroupInfo, *errcode.Error) {
	var page wire.GroupInfos
	query := &wire.GroupQuery{Log: q.topic.ID, Shard: uint32(shard), Group: q.name, Limit: 1, Look: exact}
	err := q.leaders.call(ctx, q.topic, shard, query, &page, isRefused)
	if err != nil && !errors.Is(err, code.NotFound) {
		return nil, q.refusal(shard, err)
	}
	if len(page.Infos) == 0 {
		return nil, nil
	}
	return &page.Infos[0], nil
}

// states returns the result of [queueGroup.state] for every shard.
//
// It waits out a queue's announcement of more shards. Shard 0 then applies a command without confirming it, and
// the client's retry would find nothing left to do, although the announced shards may lack the result.
func (q queueGroup) states(ctx context.Context) ([]*wire.GroupInfo, *errcode.Error) {
	if t := q.topic; t.Log != nil && t.NextShards != 0 && t.Keep == control.KeepUnsettled { // a deleted topic has no log
		return nil, q.refusal(0, code.New(code.Unavailable, "the queue is getting more shards"))
	}
	states := make([]*wire.GroupInfo, len(q.topic.Routes))
	return states, q.eachShard(func(shard int) (refusal *errcode.Error) {
		states[shard], refusal = q.state(ctx, shard, false)
		return refusal
	})
}

// eachShard calls do for all shards concurrently, and returns the first refusal.
func (q queueGroup) eachShard(do func(shard int) *errcode.Error) *errcode.Error {
	return cmp.Or(protocol.ForEachGroup(firstNumbers[int](len(q.topic.Routes)), do)...)
}

func firstNumbers[T int | int32](n int) []T {
	all := make([]T, n)
	for i := range all {
		all[i] = T(i)
	}
	return all
}

// command runs a command in one shard. If that reports shards which the request does not know, it runs there too.
func (q queueGroup) command(ctx context.Context, shard int, f wire.GroupCommand) (wire.GroupDone, *errcode.Error) {
	done, err := q.send(ctx, shard, f)
	added := shard >= len(q.topic.Routes)
	switch {
	case err == nil:
		return done, q.repeatInAdded(ctx, f, done)
	case f.Op == wire.GroupDelete && errors.Is(err, code.NotFound):
		return done, nil
	case f.Op == wire.GroupDelete && added && errors.Is(err, code.Conflict): // it has adopted a later group
		return done, nil
	}
	return done, q.refusal(shard, err)
}

// repeatInAdded takes the response of shard 0, and repeats its command in the shards that were added to a queue
// during the request. They may have adopted the groups of shard 0 before the command. Any later shard adopts its
// result.
func (q queueGroup) repeatInAdded(ctx context.Context, f wire.GroupCommand, done wire.GroupDone) *errcode.Error {
	known := len(q.topic.Routes)
	switch {
	case int(done.Shards) <= known:
		return nil
	case f.Op == wire.GroupSeek: // it is for one shard
		return nil
	case f.Op == wire.GroupCreate && !done.Created && !done.Again: // its creator has the settings, and repeats
		return nil
	case f.Op == wire.GroupCreate:
		f.Position = wire.Position{Kind: wire.PositionEarliest}
	}
	f.GroupID = done.GroupID
	return cmp.Or(protocol.ForEachGroup(firstNumbers[int](int(done.Shards))[known:], func(shard int) *errcode.Error {
		_, refusal := q.command(ctx, shard, f)
		return refusal
	})...)
}

// send is like [queueGroup.command], but returns the leader's own error.
func (q queueGroup) send(ctx context.Context, shard int, f wire.GroupCommand) (wire.GroupDone, error) {
	f.Log, f.Shard, f.Group = q.topic.ID, uint32(shard), q.name
	_, _ = rand.Read(f.ID[:]) // never fails
	var done wire.GroupDone
	err := q.leaders.call(ctx, q.topic, shard, &f, &done, func(err error) bool {
		// The leader of a new topic may not know it yet.
		return isRefused(err) || (f.Op == wire.GroupCreate && errors.Is(err, code.NotFound))
	})
	return done, err
}

// refusal translates a leader's error. Clients retry COORDINATOR_NOT_AVAILABLE in every response that has it.
func (q queueGroup) refusal(shard int, err error) *errcode.Error {
	e := code.From(err)
	out := errcode.New(errcode.CoordinatorNotAvailable, "queue group %s in partition %d of %s: %s", q.name, shard, q.topic.TopicName, e.Message)
	switch is := e.Code; {
	case is == code.PermissionDenied:
		out.Code = errcode.TopicAuthorizationFailed
	case is == code.OutOfRange:
		out.Code = errcode.OffsetOutOfRange
	case is == code.TooMany && e.RetryAfter == 0 && e.Details.Set.Has(code.DetailLimit):
		out.Code = errcode.GroupMaxSizeReached
	case is == code.BadRequest, is == code.Unsupported:
		out.Code = errcode.UnknownServerError
	}
	return out
}
