// SPDX-License-Identifier: Apache-2.0

// Package sharefetch serves ShareFetch and ShareAcknowledge. A share group is the queue group of the same
// name on each topic, and a share session is a native consumer of it. Package sharesession has the rules. A
// request runs these steps:
//
//  1. Admit it to the connection's session. A refused request changes nothing.
//  2. Send its acknowledgements to the shards, as settlements: all of a partition, or none.
//  3. If it fetches, give each topic a consume lane for the partitions that this broker leads.
//  4. Grant credit, collect deliveries, and withdraw the credit.
//  5. Wait until the settlements have committed.
//  6. Record the collected claims that the response may have, release the surplus, and respond.
//
// Invariants:
//
//   - Only the connection's responder touches a [Handler].
//   - Lanes have credit only in step 4, so no claim runs while its member cannot see it.
//   - Each delivered message is put into the response or returned to its group.
//   - An acknowledgement is confirmed only by its shard's response.
//   - If the session forgets claims that a shard may still hold, it retires their lane. Leaving the group then
//     releases them without an attempt.
package sharefetch

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/codec"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/link"
	"margay.dev/kafka/internal/memory"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/records"
	"margay.dev/kafka/internal/sharegroup"
	"margay.dev/kafka/internal/sharesession"
	"margay.dev/kafka/internal/user"
	"margay.dev/wire/token"
	"margay.dev/wire/wait"
)

// shardPatience limits a request's waits for shards, apart from that for deliveries. franz-go closes the
// connection 5 s after a fetch's own limit, which would cost every claim of the session an attempt.
const shardPatience = 4 * time.Second

// Service is what the handlers of all connections share.
type Service struct {
	Catalog    *catalog.Catalog
	FetchBytes *memory.Fetch
	Report     protocol.Report

	compressor records.Compressor
}

// NewHandler returns the handler of one connection, which the caller must close.
func (s *Service) NewHandler(u *user.User) *Handler {
	return &Handler{Service: s, user: u, wake: make(chan struct{}, 1)}
}

// Handler holds a connection's share session.
type Handler struct {
	*Service
	user   *user.User
	codecs codec.Set     // codecs that the client's library always has
	wake   chan struct{} // signals that a lane has a delivery or an end

	session  *sharesession.Session // nil if none is open
	group    string                // the name of the session's queue groups
	consumer string                // the session's name in their listings
	lanes    []*lane               // the first one is served first, and they rotate
	lastLane sharesession.LaneID
	acquired time.Time // when a response last had records
	throttle throttle
}

// SetSoftware records the name of the client's library, from its ApiVersions request.
func (h *Handler) SetSoftware(name string) { h.codecs = codec.OfSoftware(name) }

// ShareFetch applies the request's acknowledgements, and then waits for records.
func (h *Handler) ShareFetch(ctx context.Context, r *kmsg.ShareFetchRequest) kmsg.Response {
	x := newFetchExchange(r)
	if r.IsRenewAck && (r.MaxRecords != 0 || r.MaxBytes != 0 || r.MinBytes != 0 || r.MaxWaitMillis != 0) {
		return h.fetchResponse(x, errcode.New(errcode.InvalidRequest, "a request with IsRenewAck cannot fetch: its limits must be 0"))
	}
	return h.fetchResponse(x, h.serve(ctx, x))
}

// ShareAcknowledge responds once the settlements have committed.
func (h *Handler) ShareAcknowledge(ctx context.Context, r *kmsg.ShareAcknowledgeRequest) kmsg.Response {
	x := newAcknowledgeExchange(r)
	return h.acknowledgeResponse(x, h.serve(ctx, x))
}

// serve fills in the results of x, or returns the error of the whole request.
func (h *Handler) serve(ctx context.Context, x *exchange) *errcode.Error {
	patience, cancel := context.WithTimeout(ctx, shardPatience)
	defer cancel()
	if refusal := h.admit(patience, x); refusal != nil {
		return refusal
	}
	h.noteEnds(nil) // the next lanes may work, so the member need not hear of these
	pending := h.acknowledge(patience, x)
	// After the acknowledgements, so that the shard judges a late one. Its claims outlast a stall.
	h.expire()
	var got *deliveries
	if x.fetches() {
		h.arrangeLanes(patience, x)
		h.checkLanes(patience, x)
		got = h.collect(ctx, x)
		defer got.free()
	}
	h.awaitSettlements(patience, x, pending)
	if got != nil {
		if blocked := h.acquire(ctx, x, got); blocked { // the member would otherwise repeat its fetch at once
			wait.Sleep(ctx, h.acknowledgementWait())
		}
	}
	switch {
	case x.Epoch == sharesession.EpochClose:
		h.closeSession(ctx)
	case ctx.Err() == nil: // otherwise [Handler.Close] follows
		held, _ := h.session.Held()
		h.closeLanes(ctx, func(l *lane) bool { return l.retired && held[l.id] == 0 })
	}
	return nil
}

func (h *Handler) admit(ctx context.Context, x *exchange) *errcode.Error {
	if _, refusal := h.user.GroupName(x.Group, token.Consume); refusal != nil {
		return refusal
	}
	s, refusal := sharesession.Admit(h.session, &x.Request)
	if refusal != nil || s == h.session {
		return refusal
	}
	h.endSession(ctx)
	h.session = s
	h.group = sharegroup.QueueGroup(x.Group)
	h.consumer = sharegroup.SessionName(x.Member, h.user.ClientID)
	return nil
}

// topic finds a topic that the user may consume. A grant for some keys does not count.
func (h *Handler) topic(id [16]byte) (catalog.Topic, *errcode.Error) {
	return h.user.TopicByID(id, token.Consume)
}

// A session ends by nacking the claims that cost an attempt, and then leaving its groups, which releases the
// rest. A lane never just breaks: the shard would also count the surplus that the member was not sent.

// Close ends the session once the connection has closed. If the member is lost, as opposed to cut off by
// this broker, each of its claims costs an attempt.
func (h *Handler) Close(ctx context.Context, lost bool) {
	if lost && h.session != nil {
		h.post(h.session.Lose())
	}
	h.endSession(ctx)
}

// closeSession ends the session at the member's request.
func (h *Handler) closeSession(ctx context.Context) {
	limits := h.currentLimits(ctx)
	h.post(h.session.Close(func(id sharesession.LaneID) uint32 { return limits[id] }))
	h.endSession(ctx)
}

// currentLimits reads the limit of attempts for each lane with claims. The lane's own copy may be outdated, and
// a lower limit would make dead letters of a whole poll.
func (h *Handler) currentLimits(ctx context.Context) map[sharesession.LaneID]uint32 {
	// A client need not wait for the response to its closing request.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leavePatience)
	defer cancel()
	h.noteEnds(nil) // a lane with claims now has a shard
	held, _ := h.session.Held()
	queries := map[sharesession.LaneID]link.Call{}
	for id := range held {
		l := h.laneByID(id)
		queries[id] = h.queryGroup(ctx, l.partition(l.shards[0]))
	}
	limits := map[sharesession.LaneID]uint32{}
	for id, query := range queries {
		limits[id] = 1 // if the limit is unknown, the close is free
		if info, err := awaitGroup(ctx, query); err == nil {
			limits[id] = info.Settings.MaxAttempts
		}
	}
	return limits
}

// endSession leaves all groups, and counts no attempt.
func (h *Handler) endSession(ctx context.Context) {
	h.closeLanes(ctx, func(*lane) bool { return true })
	h.session = nil
	h.throttle = throttle{}
}
