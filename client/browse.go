// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// MessageState is the state of a message in a group. States can be combined with |.
type MessageState = wire.MessageState

// The message states. Stored is reported if a query names no group.
const (
	Ready    = wire.MessageReady
	Delayed  = wire.MessageDelayed
	InFlight = wire.MessageInFlight
	Dead     = wire.MessageDead
	Stored   = wire.MessageRecord
)

// DeadReason is why a message is a dead letter.
type DeadReason = batch.DeadReason

// The reasons.
const (
	DeadAttempts = batch.DeadAttempts
	DeadRejected = batch.DeadRejected
	DeadExpired  = batch.DeadExpired
)

// QueueRecord is a message returned by [Queue.Peek], [Queue.Find] or [Group.DeadLetters]. These
// calls do not claim it.
type QueueRecord struct {
	Record
	State MessageState
	// Attempts is the number of finished attempts.
	Attempts int
	// Due is the earliest delivery time, or zero if the message is not delayed. Expires is when its
	// TTL ends, or zero if it has none.
	Due, Expires time.Time
	// Consumer names the consumer that holds the message, if it is in flight.
	Consumer string
	// Reason is why the message became a dead letter.
	Reason DeadReason
	// Error describes the last failed attempt in at most 256 bytes.
	Error string
	// Since is when the message became a dead letter, or when its consumer was allowed to start it. For a
	// message in flight, it is zero if the message is only prefetched.
	Since time.Time
}

// ID returns the message's shard and offset.
func (m *QueueRecord) ID() MessageID { return MessageID{m.Shard, m.Offset} }

// failedWith reports whether a message's failure contains text, which must be in lower case. The failure
// is what listings show: the last error, or else the reason of a dead letter.
func failedWith(text, lastError string, reason DeadReason) bool {
	if text == "" {
		return true
	}
	return strings.Contains(strings.ToLower(cmp.Or(lastError, Internal.ReasonName(reason))), text)
}

// ReasonName returns the word by which listings show a dead letter's reason, or "" if there is none.
func (hook) ReasonName(reason DeadReason) string {
	switch reason {
	case DeadAttempts:
		return "attempts"
	case DeadRejected:
		return "rejected"
	case DeadExpired:
		return "expired"
	}
	return ""
}

// FindOption selects messages: [Key], [Prefix], [Pattern], [WithHeader], [WithError], [OfGroup] or
// [InState]. By default all messages are selected.
type FindOption interface{ applyFind(f *findConfig) }

type findConfig struct {
	selection
	group     string
	states    MessageState
	header    string
	hasHeader bool
	value     []byte
	errorText string // from WithError, in lower case
	page      uint32
	after     *MessageID
}

type findOption func(f *findConfig)

func (o findOption) applyFind(f *findConfig) { o(f) }

func (s selector) applyFind(f *findConfig) { f.set(wire.Filter(s)) }

// OfGroup reports each message's state in the named group, and omits messages that the group has
// settled.
func OfGroup(name string) FindOption { return findOption(func(f *findConfig) { f.group = name }) }

// InState selects messages in the given states. It requires [OfGroup]. The default is Ready,
// Delayed and InFlight.
func InState(states MessageState) FindOption {
	return findOption(func(f *findConfig) { f.states = states })
}

// WithHeader selects messages that have the given header and value.
func WithHeader(name string, value []byte) FindOption {
	return findOption(func(f *findConfig) { f.header, f.hasHeader, f.value = name, true, value })
}

// WithError selects the messages whose [QueueRecord.Error] contains text, in any case. For a dead letter
// without an error, it searches the reason instead: "attempts", "rejected" or "expired". Only a group has
// errors, so use it with [OfGroup].
func WithError(text string) FindOption {
	return findOption(func(f *findConfig) { f.errorText = strings.ToLower(text) })
}

// AfterMessage selects the messages that follow id in order of shard and offset. Use it to continue
// an earlier listing.
func AfterMessage(id MessageID) FindOption { return findOption(func(f *findConfig) { f.after = &id }) }

// findPage is how many messages the first page of a shard has, at most.
const findPage = 256

// Find iterates over messages by shard and then by offset. Iteration ends after an error. Messages
// are read in pages, so the result is not a consistent snapshot.
//
//	for m, err := range emails.Find(ctx, client.Prefix("user/1/"), client.OfGroup("workers")) {
//		if err != nil { return err }
//		fmt.Println(m.ID(), m.State, m.Attempts)
//	}
func (q *Queue) Find(ctx context.Context, opts ...FindOption) iter.Seq2[*QueueRecord, error] {
	return iterateByName(ctx, q.pub, q.find(ctx, opts))
}

func (q *Queue) find(ctx context.Context, opts []FindOption) iter.Seq2[*QueueRecord, error] {
	f := findConfig{page: findPage}
	for _, o := range opts {
		o.applyFind(&f)
	}
	return func(yield func(*QueueRecord, error) bool) {
		yieldSelected := func(m *QueueRecord, _ error) bool {
			if !failedWith(f.errorText, m.Error, m.Reason) { // brokers do not compare errors
				return true
			}
			return yield(m, nil)
		}
		r, shards, err := q.shardsToFind(ctx, &f)
		if err == nil {
			err = q.browseShards(ctx, r, f.firstRequests(r.info.Log, shards), browseSink{yield: yieldSelected})
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

// shardsToFind checks and completes f, and returns the shards to read.
func (q *Queue) shardsToFind(ctx context.Context, f *findConfig) (*route, []uint32, *Error) {
	if err := f.check(q.name); err != nil {
		return nil, nil, err
	}
	r, err := q.resolve(ctx)
	if err != nil {
		return nil, nil, err
	}
	served := probeGroups
	if f.group == "" {
		served = probeOffsets
	} else if err := q.extendGroups(ctx, f.group); err != nil {
		return nil, nil, err
	}
	// A shard key, a Kafka producer or added shards can put even a single key in any shard.
	shards, err := q.c.readable(ctx, r.info.Log, firstShards(r.shardCount()), served)
	return r, shards, err
}

// Peek returns the first messages by shard and offset, up to limit. See [Queue.Find].
func (q *Queue) Peek(ctx context.Context, limit int, opts ...FindOption) ([]*QueueRecord, error) {
	if limit < 1 || limit > wire.MaxBrowse {
		return nil, code.New(code.BadRequest, "peek %s: %d messages: want 1 to %d", q.name, limit, wire.MaxBrowse)
	}
	opts = append(slices.Clip(opts), findOption(func(f *findConfig) { f.page = uint32(limit) }))
	var out []*QueueRecord
	for m, err := range q.Find(ctx, opts...) {
		if err != nil {
			return nil, err
		}
		if out = append(out, m); len(out) == limit {
			break
		}
	}
	return out, nil
}

// DeadLetters iterates over the group's dead letters. See [Queue.Find].
func (g *Group) DeadLetters(ctx context.Context, opts ...FindOption) iter.Seq2[*QueueRecord, error] {
	return g.q.Find(ctx, append(slices.Clip(opts), OfGroup(g.name), InState(Dead))...)
}

func (f *findConfig) check(queue string) *Error {
	if err := f.selection.check("find in " + queue); err != nil {
		return err
	}
	switch {
	case f.group == "" && f.states&^Stored != 0:
		return code.New(code.BadRequest, "find in %s: InState requires OfGroup", queue)
	case f.group == "":
		f.states = Stored
		return nil
	case f.states == 0:
		f.states = Ready | Delayed | InFlight
	}
	if f.states&Stored != 0 {
		return code.New(code.BadRequest, "find in %s: the state Stored cannot be combined with OfGroup", queue)
	}
	return checkGroup(queue, f.group)
}

func (f *findConfig) request(log batch.LogID, shard uint32) *wire.Browse {
	return &wire.Browse{
		Log: log, Shard: shard, Group: f.group, States: f.states, Limit: f.page, Filter: f.filter,
		HasHeader: f.hasHeader, Header: f.header, HeaderValue: f.value,
	}
}

func (q *Queue) browse(ctx context.Context, r *route, ask *wire.Browse) (*wire.Browsed, *Error) {
	ctx, cancel := withTransferTimeout(ctx)
	defer cancel()
	page := &wire.Browsed{}
	if err := q.c.caller.call(ctx, ask, page); err != nil {
		q.gone(r, err)
		if err.Class == Fatal {
			return nil, err
		}
		named := *err // the cause of an outage may name only a broker
		named.Message = fmt.Sprintf("list shard %d: %s", ask.Shard, err.Message)
		return nil, &named
	}
	return page, nil
}

func queueRecord(shard uint32, b *wire.BrowsedMessage) (*QueueRecord, *Error) {
	m := &QueueRecord{
		Key: b.Key, Value: b.Value, Priority: b.Priority, Shard: shard, Offset: b.Offset, Generation: b.Generation,
		AppendTime: time.UnixMicro(b.AppendTime),
		State:      b.State, Attempts: int(b.Attempts), Consumer: b.Consumer, Reason: b.Reason, Error: b.Error,
		Due: timeOrZero(b.Due), Expires: timeOrZero(b.Expires), Since: timeOrZero(b.At),
	}
	var err error
	if m.Headers, err = batch.ParseHeaders(b.Headers, nil); err != nil {
		return nil, code.New(code.Protocol, "message %s: parse headers: %w", m.ID(), err)
	}
	m.restore()
	return m, nil
}

func timeOrZero(us int64) time.Time {
	if us == 0 {
		return time.Time{}
	}
	return time.UnixMicro(us)
}

// maxShardsAhead bounds the pages that Find reads before it needs them.
const maxShardsAhead = 8

// firstRequests returns the request for the first page of each shard that is to be read.
func (f *findConfig) firstRequests(log batch.LogID, shards []uint32) (requests []*wire.Browse) {
	for _, shard := range shards {
		if f.after != nil && shard < f.after.Shard {
			continue
		}
		ask := f.request(log, shard)
		if f.after != nil && shard == f.after.Shard {
			ask.HasAfter, ask.After = true, f.after.Offset
		}
		if _, isLookup := ask.Lookup(); isLookup { // it would fail if the listing starts in a hole
			ask.Limit++
		}
		requests = append(requests, ask)
	}
	return requests
}

// browseSink receives a listing. Either function ends it by returning false.
type browseSink struct {
	yield func(*QueueRecord, error) bool
	// proceed, unless it is nil, is called between two pages of a shard. The listing is complete up to reached.
	proceed func(reached MessageID) bool
}

// browseShards yields the messages of one shard after another. Each shard would cost a round trip, even
// an empty one, so it reads their first pages ahead. It reads only as many ahead as the caller has
// finished, because many callers stop early.
func (q *Queue) browseShards(ctx context.Context, r *route, requests []*wire.Browse, to browseSink) *Error {
	var reading sync.WaitGroup
	defer reading.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ahead := make([]chan *wire.Browsed, len(requests))
	for i, ask := range requests {
		for j := i + 1; j <= i+min(i, maxShardsAhead) && j < len(requests); j++ {
			if ahead[j] != nil {
				continue
			}
			ahead[j] = make(chan *wire.Browsed, 1)
			reading.Go(func() {
				page, _ := q.browse(ctx, r, requests[j]) // a failed read is repeated if the page is needed
				ahead[j] <- page
			})
		}
		var first *wire.Browsed
		if ahead[i] != nil {
			first = <-ahead[i]
		}
		if finished, err := q.browseShard(ctx, r, ask, first, to); !finished {
			return err
		}
	}
	return nil
}

// browseShard yields a shard's messages, and reports whether it has reached their end. page is the
// response to ask, or nil if that is yet to be sent.
func (q *Queue) browseShard(ctx context.Context, r *route, ask *wire.Browse, page *wire.Browsed, to browseSink) (finished bool, err *Error) {
	for ; ; page = nil {
		if page == nil {
			if page, err = q.browse(ctx, r, ask); err != nil {
				return false, err
			}
		}
		for i := range page.Messages {
			m, err := queueRecord(ask.Shard, &page.Messages[i])
			if err != nil || !to.yield(m, nil) {
				return false, err
			}
		}
		if !page.More {
			return true, nil
		}
		if ask.HasAfter && page.Next <= ask.After {
			return false, code.New(code.Protocol, "find in %s: the broker's page after offset %d does not advance (next offset %d)", q.name, ask.After, page.Next)
		}
		if to.proceed != nil && !to.proceed(MessageID{ask.Shard, page.Next}) {
			return false, nil
		}
		ask.HasAfter, ask.After = true, page.Next
		// A page names the start of the next, so only larger pages save round trips within a shard.
		if len(page.Messages) == int(ask.Limit) {
			ask.Limit = min(2*ask.Limit, wire.MaxBrowse)
		}
	}
}
