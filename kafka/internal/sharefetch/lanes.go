// SPDX-License-Identifier: Apache-2.0

package sharefetch

import (
	"context"
	"errors"
	"slices"
	"time"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/link"
	"margay.dev/kafka/internal/sharesession"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

const (
	// checkEvery is the interval at which a session asks why shards deliver nothing.
	checkEvery = 5 * time.Second
	// leavePatience is how long a session waits for its groups to confirm that it has left.
	leavePatience = time.Second
	// defaultLock is the lock timeout that a session without lanes reports. It applies to no record.
	defaultLock = 30 * time.Second
)

// lane is the session's consumer in some shards of one topic.
type lane struct {
	*link.Consumer
	id     sharesession.LaneID
	topic  catalog.Topic // as of the last fetch
	shards []uint32      // ascending; without those that have ended
	// retired is set once the lane gets no more credit. It stays open for the claims that the member holds. Each
	// topic has at most one other lane.
	retired bool

	checked   time.Time       // when checkLanes last ran for it; zero for a new lane
	delivered map[uint32]bool // the shards that have delivered since then
	ordered   bool            // its group had order by key then
	// maxAttempts is its group's limit then, or 0 for none. Until that is known, every retry counts as the last.
	maxAttempts uint32
}

func (l *lane) partition(shard uint32) sharesession.Partition {
	return sharesession.Partition{Topic: l.topic.ID, Index: int32(shard)}
}

func (l *lane) serves(shard uint32) bool {
	_, found := slices.BinarySearch(l.shards, shard)
	return found
}

// laneByID finds the lane of a claim. A lane is closed only once the session has no claims of it.
func (h *Handler) laneByID(id sharesession.LaneID) *lane {
	return h.lanes[slices.IndexFunc(h.lanes, func(l *lane) bool { return l.id == id })]
}

// lockMillis returns the shortest time that a claim of the session lasts.
func (h *Handler) lockMillis() int32 {
	shortest := defaultLock
	for i, l := range h.lanes {
		if i == 0 || l.AckWait < shortest {
			shortest = l.AckWait
		}
	}
	return int32(shortest.Milliseconds())
}

// arrangeLanes leaves each topic with one lane for the session's partitions that can be served. The others
// get an error.
func (h *Handler) arrangeLanes(ctx context.Context, x *exchange) {
	topics := h.session.Topics()
	current := map[[16]byte]*lane{}
	for _, l := range h.lanes {
		l.retired = l.retired || topics[l.topic.ID] == nil
		if !l.retired {
			current[l.topic.ID] = l
		}
	}
	for id, indexes := range topics {
		t, lookup := h.topic(id)
		var led []uint32
		for _, index := range indexes {
			if refusal := h.Catalog.CheckLeader(t, lookup, index); refusal != nil {
				x.fail(sharesession.Partition{Topic: id, Index: index}, refusal)
			} else {
				led = append(led, uint32(index))
			}
		}
		slices.Sort(led)
		h.arrangeLane(ctx, x, t, current[id], led)
	}
}

// arrangeLane replaces a topic's lane, which may be nil, unless it has exactly the shards that can be joined.
func (h *Handler) arrangeLane(ctx context.Context, x *exchange, t catalog.Topic, old *lane, shards []uint32) {
	for len(shards) > 0 {
		if old != nil && slices.Equal(old.shards, shards) {
			old.topic = t
			return
		}
		err := h.openLane(ctx, t, shards)
		if err == nil {
			break
		}
		// One shard that cannot be joined must not stop the others.
		refusal := h.joinError(t, err)
		var failed []uint32
		failed, shards = blame(err, shards, old)
		for _, shard := range failed {
			x.fail(sharesession.Partition{Topic: t.ID, Index: int32(shard)}, refusal)
		}
	}
	if old != nil {
		old.retired = true
	}
}

// blame divides the shards of a refused join into those that the error applies to, and the rest. If it names
// none, the shards that the old lane serves are spared.
func blame(err error, shards []uint32, old *lane) (failed, rest []uint32) {
	named, isNamed := code.From(err).Details.Get(code.DetailShard)
	// The read-only mode applies to every shard, so trying the others would be in vain.
	isNamed = isNamed && slices.Contains(shards, uint32(named)) && !errors.Is(err, code.ReadOnly)
	for _, shard := range shards {
		if (isNamed && shard != uint32(named)) || (!isNamed && old != nil && old.serves(shard)) {
			rest = append(rest, shard)
		} else {
			failed = append(failed, shard)
		}
	}
	if len(failed) == 0 { // the same join would fail again
		return shards, nil
	}
	return failed, rest
}

func (h *Handler) openLane(ctx context.Context, t catalog.Topic, shards []uint32) error {
	// The member may have started any record that it was sent, so an expired lock must count an attempt for all.
	request := &wire.Consume{Log: t.ID, Group: h.group, Consumer: h.consumer, Concurrency: wire.MaxInFlight, Shards: shards}
	c, err := h.user.Link.Consume(ctx, request, h.wake)
	if err != nil {
		return err
	}
	h.lastLane++
	h.lanes = append(h.lanes, &lane{Consumer: c, id: h.lastLane, topic: t, shards: shards, delivered: map[uint32]bool{}, maxAttempts: 2})
	return nil
}

// closeLanes leaves the groups of the selected lanes. Their remaining claims are released without an attempt.
func (h *Handler) closeLanes(ctx context.Context, selects func(*lane) bool) {
	leaving := map[*lane]<-chan struct{}{}
	for _, l := range h.lanes {
		if selects(l) {
			leaving[l] = l.Leave()
		}
	}
	if len(leaving) == 0 {
		return
	}
	// Also if the connection is closing: a Leave that the broker has not read by then would count for nothing.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leavePatience)
	defer cancel()
	for l, left := range leaving {
		select {
		case <-left:
		case <-ctx.Done():
		}
		l.Close()
	}
	h.lanes = slices.DeleteFunc(h.lanes, func(l *lane) bool { return leaving[l] != nil })
}

// noteEnds drops the claims of the shards that lanes no longer serve. It reports those shards in x, unless
// that is nil.
func (h *Handler) noteEnds(x *exchange) {
	for _, l := range h.lanes {
		for _, end := range l.Ends() {
			l.shards = slices.DeleteFunc(l.shards, func(shard uint32) bool {
				if end.Shard != shard && end.Shard != wire.AllShards {
					return false
				}
				h.session.Drop(l.partition(shard), l.id)
				if x != nil && !l.retired {
					x.fail(l.partition(shard), shardError(end.Err))
				}
				return true
			})
		}
		l.retired = l.retired || len(l.shards) == 0
	}
}

// checkLanes asks the shards that have long delivered nothing for the reason. It also reads the group's
// settings, of which a changed ack wait applies only to a new lane.
func (h *Handler) checkLanes(ctx context.Context, x *exchange) {
	type query struct {
		lane  *lane
		shard uint32
		call  link.Call
	}
	var queries []query
	for _, l := range h.lanes {
		if l.retired || time.Since(l.checked) < checkEvery {
			continue
		}
		for i, shard := range l.shards {
			if i == len(l.shards)-1 || (!l.checked.IsZero() && !l.delivered[shard]) {
				queries = append(queries, query{l, shard, h.queryGroup(ctx, l.partition(shard))})
			}
		}
		l.checked = time.Now()
		clear(l.delivered)
	}
	var outdated []*lane
	for _, q := range queries {
		info, err := awaitGroup(ctx, q.call)
		if err != nil {
			// The lane of a deposed leader may stay silent, but a query checks its lease.
			x.fail(q.lane.partition(q.shard), shardError(err))
			continue
		}
		q.lane.ordered, q.lane.maxAttempts = info.Settings.OrderByKey, info.Settings.MaxAttempts
		if info.Held == wire.HeldDead {
			x.fail(q.lane.partition(q.shard), h.deadLimitError(q.lane.topic, q.shard))
		}
		// A lane has the ack wait of its last shard, and shards differ while a change is in progress.
		last := q.shard == q.lane.shards[len(q.lane.shards)-1]
		if last && time.Duration(info.Settings.AckWait)*time.Microsecond != q.lane.AckWait {
			outdated = append(outdated, q.lane)
		}
	}
	for _, l := range outdated {
		l.retired = true
		h.arrangeLane(ctx, x, l.topic, nil, slices.Clone(l.shards))
	}
}

// queryGroup asks a shard for the state of the session's queue group; see [awaitGroup].
func (h *Handler) queryGroup(ctx context.Context, p sharesession.Partition) link.Call {
	return h.user.Link.Control.Start(ctx, &wire.GroupQuery{Log: p.Topic, Shard: uint32(p.Index), Group: h.group, Limit: 1})
}

func awaitGroup(ctx context.Context, query link.Call) (*wire.GroupInfo, *code.Error) {
	var found wire.GroupInfos
	if err := query.Wait(ctx, &found); err != nil {
		return nil, err
	}
	if len(found.Infos) == 0 {
		return nil, code.New(code.NotFound, "the queue group has been deleted")
	}
	return &found.Infos[0], nil
}

func (h *Handler) deadLimitError(t catalog.Topic, shard uint32) *errcode.Error {
	// Some clients show only the code.
	h.Report("a Kafka share group gets no records, because it has reached its limit of dead letters; see margay deadletter",
		"log", t.FullName(), "shard", shard, "group", h.group)
	return errcode.New(errcode.UnknownServerError,
		"group %s has reached its limit of dead letters in %s: redrive or discard some with margay deadletter", h.group, t.Name)
}

func (h *Handler) joinError(t catalog.Topic, err error) *errcode.Error {
	if _, refusal := h.topic(t.ID); refusal != nil {
		return refusal
	}
	if errors.Is(err, code.NotFound) { // creating it here would undo an operator's deletion
		h.Report("a Kafka share consumer gets no records, because its queue group has been deleted; restart the consumer to create it again",
			"log", t.FullName(), "group", h.group)
		return errcode.New(errcode.UnknownServerError, "%s has no queue group %s: if it was deleted, restart the consumer", t.Name, h.group)
	}
	return shardError(code.From(err))
}

// shardError translates a shard's failure into one of the few codes that share consumers expect.
func shardError(err *code.Error) *errcode.Error {
	out := &errcode.Error{Code: errcode.UnknownServerError, Message: err.Message}
	switch is := err.Code; {
	case is == code.PermissionDenied:
		out.Code = errcode.TopicAuthorizationFailed
	case is == code.NotFound, is == code.Deleted: // the next fetch finds out whether the topic or the group is gone
		out.Code = errcode.UnknownTopicOrPartition
	case is == code.StorageFull, is == code.Quarantined:
		out.Code = errcode.KafkaStorageError
	case err.Class != code.ClassFatal, is == code.Closed, is == code.Unauthenticated:
		// Clients then drop their acknowledgements, and fetch again. That also suits the read-only mode.
		out.Code = errcode.NotLeaderOrFollower
	}
	return out
}
