// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	// storeEvery is the interval of automatic commits.
	storeEvery = time.Second
	// storeAtClose is how long Close waits for the final commit.
	storeAtClose = 2 * time.Second
	// maxStoring is the number of automatic commits that may be in flight on a lane.
	maxStoring = 16
	// maxMissing is the number of consecutive commits that may find no cursor before it is created
	// again. This covers a cursor that expired while in use; deleting one ends the subscription
	// sooner.
	maxMissing = 3
	// corrCommit and above are correlation ids of commits; those below are the subscription's.
	corrCommit uint64 = 1 << 32
)

// Durable stores the subscription's position in the cluster, in a cursor with the given name in
// each shard. A later subscription with that name resumes there. A new name starts at the earliest
// record, unless a start option says otherwise. Only [FromPosition] and [ResumeAt] also apply to a
// name that exists. A shard that was added to the stream after the name is read from its start.
//
// One subscription holds a name at a time. A newer one takes over and the older ends with
// [ErrTakenOver], before its buffered records. If the older was disconnected at the time, it may take
// the name back on reconnecting.
//
// A cursor expires only if it has been unused for 30 days, and a new name needs its place in a shard
// that has reached its limit of cursors.
//
// A record counts as read when the next one is requested. The position is committed every second
// and on Close, so the last records may be redelivered after a crash. Retention does not wait for
// cursors. If it or a trim deletes a stream's next records, the subscription ends with [ErrOutOfRange]. To
// continue, call [Client.SkipLostRecords] once, or always pass [SkipLost].
//
// These commits first wait for the client's asynchronous publishes. If one has failed, they pause until
// [Future.Wait] or [Publisher.Flush] has returned that error.
func Durable(name string) SubscribeOption {
	return subscribeOption(func(s *subscribeConfig) {
		if !wire.ValidName(name) {
			s.problems = append(s.problems, fmt.Errorf("durable name %q: want %s", name, wire.NameRule))
		}
		s.durable = name
	})
}

// ManualCommit disables automatic commits. Call [Subscription.Commit] instead.
func ManualCommit() SubscribeOption {
	return subscribeOption(func(s *subscribeConfig) { s.manualCommit = true })
}

// Resumed reports whether a durable subscription's name had a cursor when the subscription started.
func (s *Subscription) Resumed() bool { return s.resumed }

// Commit durably stores the position after the last record returned by [Subscription.Records] or
// [Subscription.Batches]. Call it from the reading goroutine, after processing that record.
// It takes a round trip and a flush.
func (s *Subscription) Commit(ctx context.Context) error {
	if s.cfg.durable == "" {
		return code.New(code.BadRequest, "commit %s: the subscription is not durable", s.name)
	}
	if err := s.store(ctx, s.readPositions(false)); err != nil {
		return err.InLog(s.name)
	}
	return nil
}

// commits tracks a durable subscription's committed positions and the commits in flight.
type commits struct {
	mu        sync.Mutex
	streams   map[uint32]*subscribeStream // by shard; absent while disconnected
	abandoned map[uint32]bool             // shards that will not be reconnected
	changed   chan struct{}               // closed when either map changes
	next      uint64
	waiting   map[uint64]*pendingCommit
	stored    map[uint32]uint64
	cuts      map[uint32][]truncation // each shard's truncations, in order
}

// truncation is a loss of records that a subscription had received.
type truncation struct {
	offset uint64 // offset of the first lost record
	// generation is the newest that the subscription knew of before. The records that replace the
	// lost ones have a later generation.
	generation uint64
}

// readPosition is a position to commit, with the number of truncations that the reader had passed.
type readPosition struct {
	wire.Committing
	cuts int
}

func (c *commits) cut(shard uint32, at truncation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cuts == nil {
		c.cuts = map[uint32][]truncation{}
	}
	c.cuts[shard] = append(c.cuts[shard], at)
	delete(c.stored, shard) // the cursor may have been lost with the records
}

// pendingCommit is a commit in flight.
type pendingCommit struct {
	stream *subscribeStream
	at     []wire.Committing
	done   chan *Error // nil for an automatic commit
}

// holding is the record or batch that an iteration has returned but that does not count as read yet.
type holding struct {
	from map[uint32]uint64 // the lowest offset in each shard
	over bool              // the iteration has ended; any later read marks the records as read
}

// markReturned records that an iteration has returned a record. The caller holds s.turn.
func (s *Subscription) markReturned(h *holding, rec *Record) {
	if s.cfg.durable == "" {
		return
	}
	if h.from == nil {
		h.from = map[uint32]uint64{}
	}
	if from, held := h.from[rec.Shard]; !held || rec.Offset < from { // offsets fall after a truncation
		h.from[rec.Shard] = rec.Offset
	}
	if s.holdings == nil {
		s.holdings = map[*holding]struct{}{}
	}
	s.holdings[h] = struct{}{}
}

// asked marks the iteration's previous record or batch as read.
func (s *Subscription) asked(mine *holding) {
	if s.cfg.durable == "" {
		return
	}
	s.turn.Lock()
	defer s.turn.Unlock()
	for h := range s.holdings {
		if h == mine || h.over {
			delete(s.holdings, h)
		}
	}
	clear(mine.from)
}

// leave ends an iteration. Its last record stays unread until another record is requested.
func (s *Subscription) leave(h *holding) {
	if s.cfg.durable == "" {
		return
	}
	s.turn.Lock()
	defer s.turn.Unlock()
	h.over = true
}

// readPositions returns the position after the last returned record in each shard. If read is set, it
// excludes records that do not count as read yet.
func (s *Subscription) readPositions(read bool) []readPosition {
	s.turn.Lock()
	defer s.turn.Unlock()
	at := make([]readPosition, 0, len(s.shards))
	for _, sh := range s.shards {
		offset := sh.next
		for h := range s.holdings {
			if from, held := h.from[sh.id]; read && held {
				offset = min(offset, from)
			}
		}
		at = append(at, readPosition{wire.Committing{Shard: sh.id, Offset: offset}, sh.cutsPassed})
	}
	return at
}

// use routes commits for the leg's shards over st, or suspends them if st is nil. Commits in
// flight on the previous stream fail with a retryable error.
func (s *subscribeLeg) use(st *subscribeStream) {
	if s.cfg.durable == "" {
		return
	}
	c := &s.commits
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.streams == nil {
		c.streams, c.abandoned, c.waiting = map[uint32]*subscribeStream{}, map[uint32]bool{}, map[uint64]*pendingCommit{}
	}
	for corr, x := range c.waiting {
		if x.stream == c.streams[s.shards[0].id] {
			delete(c.waiting, corr)
			x.finish(code.New(code.Unavailable, "the connection was lost"))
		}
	}
	for _, sh := range s.shards {
		if st == nil {
			delete(c.streams, sh.id)
		} else {
			c.streams[sh.id] = st
		}
	}
	c.notify()
}

// abandonCommits makes further commits for the leg's shards fail.
func (s *subscribeLeg) abandonCommits() {
	c := &s.commits
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, sh := range s.shards {
		c.abandoned[sh.id] = true
	}
	c.notify()
}

func (c *commits) notify() {
	if c.changed != nil {
		close(c.changed)
	}
	c.changed = make(chan struct{})
}

func (x *pendingCommit) finish(err *Error) {
	if x.done != nil {
		x.done <- err
	}
}

// placed records a cursor position reported by the broker.
func (s *Subscription) placed(at wire.Started) {
	if s.cfg.durable == "" {
		return
	}
	c := &s.commits
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stored == nil {
		c.stored = map[uint32]uint64{}
	}
	c.stored[at.Shard] = at.Offset
}

// send commits the positions that are not stored yet, with one frame per stream, and returns the
// number of frames. Their results go to done, which must be nil or have capacity for len(at). The
// error reports positions that could not be sent.
func (c *commits) send(at []readPosition, done chan *Error) (sent int, err *Error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	byStream := map[*subscribeStream][]wire.Committing{}
	for _, p := range at {
		// A position among lost records would skip the new records at their offsets.
		for _, cut := range c.cuts[p.Shard][p.cuts:] {
			p.Offset = min(p.Offset, cut.offset)
		}
		switch was, known := c.stored[p.Shard]; {
		case known && p.Offset <= was:
		case c.abandoned[p.Shard]:
			err = errClosed("the subscription")
		case c.streams[p.Shard] == nil:
			err = cmp.Or(err, code.New(code.Unavailable, "shard %d is not connected", p.Shard))
		default:
			byStream[c.streams[p.Shard]] = append(byStream[c.streams[p.Shard]], p.Committing)
		}
	}
	pending := map[*subscribeStream]int{}
	for _, x := range c.waiting {
		pending[x.stream]++
	}
	for st, positions := range byStream {
		if done == nil && pending[st] >= maxStoring {
			continue
		}
		c.next++
		corr := corrCommit + c.next
		if e := st.lane.SendFrame(corr, &wire.Commit{Shards: positions}); e != nil {
			err = cmp.Or(err, unavailable("commit", e))
			continue
		}
		c.waiting[corr] = &pendingCommit{stream: st, at: positions, done: done}
		sent++
	}
	return sent, err
}

// settled processes the response to a commit. It returns an error if the lane must end.
func (s *Subscription) settled(corr uint64, err *Error) *Error {
	c := &s.commits
	c.mu.Lock()
	x, forgotten := c.waiting[corr], false
	switch {
	case x == nil:
	case err != nil && err.Code == code.NotFound:
		x.stream.missing++
		forgotten = x.stream.missing >= maxMissing
	default:
		x.stream.missing = 0
	}
	delete(c.waiting, corr)
	if x != nil && err == nil {
		for _, p := range x.at {
			c.stored[p.Shard] = max(c.stored[p.Shard], p.Offset)
		}
	}
	c.mu.Unlock()
	if x != nil {
		x.finish(err)
	}
	switch {
	case forgotten:
		return code.New(code.Unavailable, "the durable subscription's cursor no longer exists: %s", err.Message)
	case err != nil && err.Code == code.TakenOver:
		return err
	}
	if err != nil {
		s.c.cfg.logger.Debug("cursor commit failed; retrying", "stream", s.name, "error", err)
	}
	return nil
}

// store commits positions, retrying across reconnections.
func (s *Subscription) store(ctx context.Context, at []readPosition) *Error {
	retry := s.c.backoff()
	for {
		s.commits.mu.Lock()
		changed := s.commits.changed
		s.commits.mu.Unlock()
		done := make(chan *Error, len(at))
		sent, err := s.commits.send(at, done)
		if sent == 0 && (err == nil || err.Class == Fatal) {
			return err
		}
		if sent > 0 {
			changed = nil
		}
		// Wait for every response or, if nothing could be sent, for a new stream.
		for range max(sent, 1) {
			select {
			case err := <-done:
				if err != nil && err.Class == Fatal {
					return err
				}
				if err != nil {
					wait.Sleep(ctx, max(retry.Next(), err.RetryAfter))
				}
			case <-changed:
			case <-s.gone:
				return cmp.Or(s.failure(), errClosed("the subscription"))
			case <-s.ctx.Done():
				return errClosed("the subscription")
			case <-ctx.Done():
				return s.explain(ended(ctx, Unknown, "commit %s", s.name))
			}
		}
	}
}

// maxQuietWithheld is the number of automatic commits in a row that are withheld before that is logged. An
// application may take a moment to look at its futures.
const maxQuietWithheld = 10

// autoCommit commits the read position periodically.
func (s *Subscription) autoCommit() {
	t := time.NewTicker(storeEvery)
	defer t.Stop()
	withheld := 0
	for {
		select {
		case <-t.C:
			at := s.readPositions(true) // first, so that the wait covers what was published for these records
			if s.c.mayCommit(s.ctx) {
				withheld = 0
				_, _ = s.commits.send(at, nil) // the next tick retries
				continue
			}
			withheld++
			if withheld == maxQuietWithheld {
				s.c.cfg.logger.Error("a cursor is not committed, because an asynchronous publish has failed; call Flush for its error",
					"stream", s.name, "durable", s.cfg.durable)
			}
		case <-s.gone:
			return
		case <-s.ctx.Done():
			return
		}
	}
}

// commitOnClose commits the read position on Close, if the subscription is connected.
func (s *Subscription) commitOnClose() {
	if s.cfg.durable == "" || s.cfg.manualCommit || s.ctx.Err() != nil {
		return
	}
	s.commits.mu.Lock()
	up := len(s.commits.streams) > 0
	s.commits.mu.Unlock()
	if !up {
		return
	}
	s.inbox.discard()
	at := s.readPositions(true)
	flushing, flushed := context.WithTimeout(s.ctx, closeFlushWait)
	defer flushed()
	if !s.c.mayCommit(flushing) {
		return
	}
	ctx, cancel := context.WithTimeout(s.ctx, storeAtClose)
	defer cancel()
	if err := s.store(ctx, at); err != nil {
		s.c.cfg.logger.Debug("final cursor commit failed", "stream", s.name, "error", err)
	}
}

// closeDurable commits all durable subscriptions concurrently, while their connections are still
// open.
func (c *Client) closeDurable() {
	var all sync.WaitGroup
	for _, s := range c.liveSubscriptions() {
		all.Go(s.commitOnClose)
	}
	all.Wait()
}

// orNil keeps a nil *Error from becoming an error that is not nil.
func orNil(e *Error) error {
	if e == nil {
		return nil
	}
	return e
}
