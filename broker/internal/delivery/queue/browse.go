// SPDX-License-Identifier: Apache-2.0

package queue

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Limits of one Browse. When it reaches one, it returns a partial result with More set.
const (
	browseBytes  = wire.MaxBrowseBytes - 64<<10 // size of the response
	browseRead   = 64 << 20                     // bytes read from the log
	browseWithin = 200 * time.Millisecond
	browsePage   = 1024 // messages per request to the core
)

// browser builds one response.
type browser struct {
	s     Shard
	job   *historypool.Job // nil if s has no pool
	f     *wire.Browse
	now   int64
	until time.Time
	read  int
	bytes int
	out   *wire.Browsed

	deadExpired bool // the group turns expired messages into dead letters
	// selects tells the group's messages from others among those that it has not routed yet. It is nil if
	// the group has no filter.
	selects func(offset uint64, key []byte) bool

	finder  finder
	at      uint64 // sequence of the batch that records is reading, or 0
	sought  uint64 // offset of the record that was read last
	records batch.Reader
	rec     batch.Record
	// broken is set if the batch cannot be decompressed. It then replaces records, and rec has only metadata.
	broken *batch.Metas
}

// Browse returns messages of a group, or records of the log, without claiming them. It does not wait for
// the object store.
func Browse(ctx context.Context, s Shard, f *wire.Browse) (*wire.Browsed, error) {
	b := &browser{
		s: s, f: f, finder: finder{s: s}, now: s.Now(), until: time.Now().Add(browseWithin),
		out: &wire.Browsed{Shard: f.Shard, Generation: s.View().Generation, Next: f.After},
	}
	if pooled, ok := s.(interface{ SearchJob() *historypool.Job }); ok {
		b.job = pooled.SearchJob()
		defer b.job.End()
	}
	if f.LongestFirst {
		return b.longestFirst(ctx)
	}
	from := uint64(0)
	if f.HasAfter {
		if f.After == math.MaxUint64 {
			return b.out, nil
		}
		from = f.After + 1
	}
	walk := b.group
	if f.States == wire.MessageRecord {
		walk = b.log
	}
	err := walk(ctx, from)
	// Progress is reported first. The next request begins at the batch that is unavailable.
	if errors.Is(err, code.Unavailable) && (len(b.out.Messages) > 0 || b.out.Next > f.After) {
		b.out.More = true
		return b.out, nil
	}
	if err != nil {
		return nil, err
	}
	return b.out, nil
}

// spent reports whether the read or time limit is reached.
func (b *browser) spent() bool { return b.read >= browseRead || time.Now().After(b.until) }

var statesOf = map[wire.MessageState]group.State{
	wire.MessageReady: group.StateReady, wire.MessageDelayed: group.StateDelayed, wire.MessageInFlight: group.StateInFlight, wire.MessageDead: group.StateDead,
}

// states returns the states to request from the group, which reports a message as ready even if its
// record's delay has not ended.
func (b *browser) states() (set group.States) {
	for asked, known := range statesOf {
		if b.f.States&asked != 0 {
			set |= group.StatesOf(known)
		}
	}
	if set.Has(group.StateDelayed) {
		set |= group.StatesOf(group.StateReady)
	}
	return set
}

// standings returns the next messages that may be in the requested states.
func (b *browser) standings(v *group.View, from uint64) (list []group.Standing, next uint64, more bool) {
	if b.f.States == wire.MessageReady || b.f.States == wire.MessageDelayed {
		return v.Waiting(b.f.Group, from, b.f.States == wire.MessageDelayed, browsePage)
	}
	return v.Standings(b.f.Group, from, b.states(), browsePage)
}

// choose calls pick on the shard's loop, and prepares the finder for the messages that it returns.
func (b *browser) choose(ctx context.Context, pick func(*group.View) []group.Standing) ([]group.Standing, error) {
	var (
		list  []group.Standing
		found bool
	)
	b.job.End() // inspect waits for a commit
	err := inspect(ctx, b.s, func(v *group.View) {
		if found = v.Has(b.f.Group); !found {
			return
		}
		list = pick(v)
		b.deadExpired = v.DeadLettersExpired(b.f.Group)
		b.selects = v.Selector(b.f.Group)
		b.finder.list = make([]location, len(list))
		for i := range list {
			b.finder.list[i].offset = list[i].Offset
		}
		locate(v, b.finder.list)
	})
	switch {
	case err != nil:
		return nil, err
	case !found:
		return nil, code.New(code.NotFound, "the log has no group %q", b.f.Group)
	}
	return list, nil
}

// group adds the matching messages of a group.
func (b *browser) group(ctx context.Context, from uint64) error {
	for {
		var (
			next uint64
			more bool
		)
		list, err := b.choose(ctx, func(v *group.View) (list []group.Standing) {
			list, next, more = b.standings(v, from)
			return list
		})
		if err != nil {
			return err
		}
		stopped, err := b.eachFound(ctx, func(i int) bool { return b.message(&list[i]) })
		if stopped || err != nil {
			return err
		}
		if next > from {
			b.out.Next = next - 1
		}
		if b.out.More = more; !more || b.spent() {
			return nil
		}
		from = next
	}
}

// eachFound reads each of the finder's messages that still exists into b.rec, and calls add with its
// index. It reports whether it has stopped at a limit of the response.
func (b *browser) eachFound(ctx context.Context, add func(i int) (full bool)) (stopped bool, _ error) {
	for i, at := range b.finder.list {
		b.job.Wait()
		x, err := b.finder.find(ctx, i, b.job)
		if err != nil {
			return false, err
		}
		if x != nil {
			if err := b.seek(x, at.offset); err != nil {
				return false, host.ReadError(err)
			}
			if add(i) {
				b.out.More = true
				return true, nil
			}
		}
		b.out.Next = at.offset
		if b.spent() {
			b.out.More = true
			return true, nil
		}
	}
	return false, nil
}

// message adds b.rec as a group's message if its state was requested.
func (b *browser) message(st *group.Standing) (full bool) {
	if st.State == group.StateReady && !st.Parked && b.selects != nil && !b.selects(st.Offset, b.rec.Key) {
		return false
	}
	m := b.record(st.Offset)
	m.Attempts, m.Error, m.Consumer = st.Attempts, cmp.Or(st.Error, m.Error), st.Consumer
	switch st.State {
	case group.StateReady:
		m.State = wire.MessageReady
		if due := m.AppendTime + b.rec.Delay.Microseconds(); !st.Parked && b.rec.Delay > 0 && due > b.now {
			m.State, m.Due = wire.MessageDelayed, due
		}
	case group.StateDelayed:
		m.State, m.Due = wire.MessageDelayed, st.Due
	case group.StateInFlight:
		m.State, m.Due, m.At = wire.MessageInFlight, st.Deadline, st.Started
	case group.StateDead:
		m.State, m.Reason, m.At = wire.MessageDead, st.Dead.Reason, st.Dead.At
	case group.StateSettled: // never requested
	}
	waits := m.State == wire.MessageReady || m.State == wire.MessageDelayed
	// An expired message waits for the next expiry scan. If that will make it a dead letter, it must stay
	// listed, because clients take a message that is missing for settled.
	ended := waits && m.Expires != 0 && m.Expires <= b.now && !b.deadExpired
	if m.State&b.f.States == 0 || ended {
		return false
	}
	return b.add(&m)
}

// seek reads the record at offset into b.rec. It is fastest if the offsets within a batch are
// requested in order.
func (b *browser) seek(x *host.Shared, offset uint64) error {
	// Relocated messages are in order as a rule, and starting over would decompress the batch again.
	if x.IsCarried() && b.at == x.Sequence() && b.broken == nil {
		if found, err := b.records.Find(offset, &b.rec); found || err != nil {
			return err
		}
	}
	if at := x.Sequence(); b.at != at || x.IsCarried() || offset <= b.sought {
		if b.at != at {
			b.read += len(x.Batch)
			b.job.Count(len(x.Batch))
		}
		b.at, b.broken = at, nil
		b.records.Reset(x.Batch)
	}
	b.sought = offset
	for b.broken == nil {
		ok, err := b.records.Next(&b.rec)
		switch {
		case errors.Is(err, batch.ErrCompression):
			b.broken = x.Metas()
		case err != nil || !ok:
			return cmp.Or(err, errMoved)
		case b.records.Offset() == offset:
			return nil
		}
	}
	for m := (batch.Meta{}); ; {
		if ok, err := b.broken.Next(&m); err != nil || !ok {
			return cmp.Or(err, errMoved)
		}
		if b.broken.Offset() == offset {
			b.rec = batch.Record{Key: m.Key, Delay: m.Delay, TTL: m.TTL, Priority: m.Priority}
			return nil
		}
	}
}

// record converts b.rec.
func (b *browser) record(offset uint64) wire.BrowsedMessage {
	m := wire.BrowsedMessage{Offset: offset, Priority: b.rec.Priority, Key: b.rec.Key, Value: b.rec.Value}
	if b.broken != nil {
		m.AppendTime, m.Generation = b.broken.AppendTime(), b.broken.Generation()
		m.Error = "the message cannot be decompressed: its producer sent invalid data"
	} else {
		m.AppendTime, m.Generation, m.Headers = b.records.AppendTime(), b.records.Generation(), b.records.HeaderSection()
	}
	if b.rec.TTL > 0 {
		m.Expires = m.AppendTime + b.rec.TTL.Microseconds()
	}
	return m
}

// add adds a message if it matches the filter, or reports that the response is full.
func (b *browser) add(m *wire.BrowsedMessage) (full bool) {
	if !b.matches() {
		return false
	}
	n := m.Size()
	if have := len(b.out.Messages); have > 0 && (have >= int(b.f.Limit) || b.bytes+n > browseBytes) {
		return true
	}
	b.bytes += n
	m.Key, m.Value, m.Headers = bytes.Clone(m.Key), bytes.Clone(m.Value), bytes.Clone(m.Headers)
	b.out.Messages = append(b.out.Messages, *m)
	return false
}

func (b *browser) matches() bool {
	if b.f.Filter.Kind != wire.FilterAll && (b.rec.Key == nil || !b.f.Filter.Matches(b.rec.Key)) {
		return false
	}
	if !b.f.HasHeader {
		return true
	}
	return slices.ContainsFunc(b.rec.Headers, func(h batch.Header) bool {
		return h.Key == b.f.Header && bytes.Equal(h.Value, b.f.HeaderValue)
	})
}

// log adds the matching records of the log.
func (b *browser) log(ctx context.Context, from uint64) error {
	for ctx.Err() == nil {
		v := b.s.View()
		if from < v.Start.Offset {
			next, stopped, err := b.relocated(ctx, from, v.Start.Offset)
			if stopped || err != nil {
				return err
			}
			from = next
			continue
		}
		if from >= v.Ceiling {
			return nil
		}
		b.job.Wait()
		x, _, err := b.finder.last.find(b.s, from, 0)
		switch {
		case err != nil && errors.Is(err, storage.ErrDropped) && b.s.View().Start.Offset > from:
			continue // it was deleted or relocated meanwhile
		case err != nil:
			return host.ReadError(err)
		}
		next := x.NextOffset()
		from = max(from, x.BaseOffset()) // a repair may have left a hole
		if x.IsSkip() {
			from = next
		}
		for ; from < min(next, v.Ceiling); from++ {
			if err := b.seek(x, from); err != nil {
				return host.ReadError(err)
			}
			if b.stored(from) {
				b.out.More = true
				return nil
			}
			b.out.Next = from
		}
		if from = min(from, next); b.spent() {
			b.out.Next, b.out.More = max(b.out.Next, from-1), true
			return nil
		}
	}
	return context.Cause(ctx)
}

// stored adds b.rec as a record of the log, unless it has expired.
func (b *browser) stored(offset uint64) (full bool) {
	m := b.record(offset)
	m.State = wire.MessageRecord
	if b.rec.Delay > 0 {
		m.Due = m.AppendTime + b.rec.Delay.Microseconds()
	}
	return (m.Expires == 0 || m.Expires > b.now) && b.add(&m)
}

// relocator is the part of [host.Shard] that lists relocated records.
type relocator interface {
	Relocated(ctx context.Context, from uint64, limit int) (*shard.RelocatedPage, error)
}

// relocated adds a page of the matching records below the log's start, and returns the offset at
// which to continue.
func (b *browser) relocated(ctx context.Context, from, start uint64) (next uint64, stopped bool, _ error) {
	s, ok := b.s.(relocator)
	if !ok {
		return start, false, nil
	}
	b.job.End() // the shard's loop may be busy
	page, err := s.Relocated(ctx, from, browsePage)
	if err != nil {
		return 0, false, err
	}
	b.finder.list = nil
	for _, r := range page.Records {
		b.finder.list = append(b.finder.list, location{offset: r.Offset, sequence: r.Sequence, held: true})
	}
	stopped, err = b.eachFound(ctx, func(i int) bool { return b.stored(page.Records[i].Offset) })
	return page.Until, stopped, err
}

// finder reads the batches of a list of messages, which compaction may relocate meanwhile.
type finder struct {
	s    Shard
	last last
	list []location
}

// location is the result of [group.View.Locate].
type location struct {
	offset, sequence uint64
	held             bool
	err              *code.Error
}

// locate updates the locations in a list from their offsets.
func locate(v *group.View, list []location) {
	for i := range list {
		at := &list[i]
		at.sequence, at.held, at.err = v.Locate(at.offset)
	}
}

// find returns the batch of the message with an index in the list, or nil if the log has deleted
// the message. The job may be nil.
func (f *finder) find(ctx context.Context, i int, job *historypool.Job) (*host.Shared, error) {
	for {
		tried := f.list[i]
		if tried.err != nil {
			return nil, tried.err
		}
		if !tried.held {
			return nil, nil
		}
		x, _, err := f.last.find(f.s, tried.offset, tried.sequence)
		switch {
		case err == nil && (tried.sequence != 0 || has(x, tried.offset)):
			return x, nil
		case err == nil && x.NextOffset() > tried.offset: // the offset is in a skip or a hole
			return nil, nil
		case err != nil && !errors.Is(err, storage.ErrDropped) && !errors.Is(err, storage.ErrOutOfRange):
			return nil, host.ReadError(err)
		}
		// Only the core can tell whether the message was deleted or relocated. The later messages
		// have probably moved too.
		job.End() // inspect waits for a commit
		if err := inspect(ctx, f.s, func(v *group.View) { locate(v, f.list[i:]) }); err != nil {
			return nil, err
		}
		if f.list[i] == tried {
			return nil, nil
		}
		job.Wait()
	}
}

// inspect calls look on the shard's loop and waits until the state that it saw is committed.
func inspect(ctx context.Context, s Shard, look func(*group.View)) error {
	done := make(chan *code.Error, 1)
	to := host.Func(func(a shard.Answer) { done <- a.Err })
	if refused := s.Post(&shard.Inspect{Look: look, To: to}, to); refused != nil {
		return refused
	}
	select {
	case err := <-done:
		if err != nil {
			return err
		}
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
