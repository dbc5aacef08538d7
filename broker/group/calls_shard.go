// SPDX-License-Identifier: Apache-2.0

package group

import (
	"slices"
	"strconv"
	"strings"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// This file has what a shard asks of its [calls]: their admission, their outcomes and the replies that
// compaction must keep.

const (
	// Estimated heap bytes of a row, with its timers. A pending call includes the reason that it may get.
	pendingCallBytes = 176 + batch.MaxGroupReason
	outcomeBytes     = 112

	// maxCallBytes limits a shard's calls whatever the budget is, because each checkpoint lists them.
	maxCallBytes = 256 << 20
	// minCallBytes is what a shard may use even if the budget is used up, so that no log can stop another.
	minCallBytes = minLookAhead * pendingCallBytes
)

func (t *calls) bytes() int64 {
	return int64(tree(&t.pending).Len())*pendingCallBytes + int64(tree(&t.outcomes).Len())*outcomeBytes + t.reasonBytes
}

func (t *calls) charge(bytes int64) {
	if bytes != t.charged {
		t.env.memory.used.Add(bytes - t.charged)
		t.env.memory.calls.Add(bytes - t.charged)
		t.charged = bytes
	}
}

// checkMemory returns an error unless n more calls fit. The calls of all shards may take half of the
// budget, and those of one shard four fifths of what the others leave.
func (t *calls) checkMemory(n int) *code.Error {
	t.charge(t.bytes())
	others := t.env.memory.calls.Load() - t.charged
	limit := min(max((t.env.memory.limit/2-others)/5*4, minCallBytes), maxCallBytes)
	if t.charged == 0 || t.charged+int64(n)*pendingCallBytes <= limit {
		return nil
	}
	return code.New(code.TooMany, "the shard has no memory for more calls: %d are pending and %d outcomes are kept; "+
		"add workers, keep replies for a shorter time, or raise storage.group_memory", tree(&t.pending).Len(), tree(&t.outcomes).Len()).
		With(code.DetailLimit, uint64(limit))
}

// CallSettings make the records of a batch calls.
type CallSettings struct {
	Owner uint64 // identifies the publisher's credential
	Keep  int64  // how long an outcome is kept (us)
	// Group names the group that replies. If it is empty, exactly one must select each record. Temporary
	// groups count only if no permanent one selects the record.
	Group string
	// Deadlines is set if the records' TTLs bind only that group. If another group selects a record, the shard
	// stores it without its TTL.
	Deadlines bool
}

// PlanCalls returns the calls of a batch that is about to be appended at an offset and a time (us). If it
// refuses a record, the error has that record's index. If it refuses all, the index is their number.
func (s *Groups) PlanCalls(b batch.Batch, x *CallSettings, offset uint64, at int64) ([]batch.Call, *code.Error) {
	rows := make([]batch.Call, 0, b.Count())
	var refused *code.Error
	var first uint64        // the index of the first refused record
	var unfiltered repliers // they select every record
	if x.Group == "" {
		for _, g := range s.env.router.unfiltered {
			unfiltered.add(g)
		}
	}
	var meta batch.Meta
	for metas, i := b.Metas(), uint64(0); nextMeta(metas, &meta); i++ {
		g, err := s.replier(x.Group, unfiltered, offset+i, meta.Key)
		if err != nil && refused == nil {
			refused, first = err, i
		}
		if err != nil && err.Code == refused.Code {
			continue
		}
		if refused != nil { // the others do not all share its fate
			return nil, refused.With(code.DetailIndex, first)
		}
		m := MessageOf(&meta, offset+i, at)
		rows = append(rows, batch.Call{
			Offset: m.Offset, Owner: x.Owner, Group: g.id, Keep: x.Keep, AppendTime: at, Expires: m.Expires, Key: m.Key, Priority: m.Priority,
		})
	}
	switch {
	case refused != nil && first == 0:
		return nil, refused.With(code.DetailIndex, uint64(b.Count()))
	case refused != nil:
		return nil, refused.With(code.DetailIndex, first)
	}
	return rows, s.env.calls.checkMemory(len(rows))
}

// maxNamedRepliers limits the groups that the refusal of a call names.
const maxNamedRepliers = 5

// repliers collects the groups that could reply to a call. A temporary group usually only watches, so
// it counts only if there is no permanent one.
type repliers struct {
	groups [maxNamedRepliers + 1]*Group
	n      int
}

func (r *repliers) add(g *Group) {
	if r.n > 0 && r.groups[0].settings.Temporary() != g.settings.Temporary() {
		if g.settings.Temporary() {
			return
		}
		r.n = 0
	}
	if r.n < len(r.groups) && !slices.Contains(r.groups[:r.n], g) {
		r.groups[r.n] = g
		r.n++
	}
}

// names lists the groups for an error.
func (r *repliers) names() string {
	var names []string
	for _, g := range r.groups[:min(r.n, maxNamedRepliers)] {
		names = append(names, strconv.Quote(g.name))
	}
	slices.Sort(names)
	list := strings.Join(names, ", ")
	if r.n > maxNamedRepliers {
		list += " and more"
	}
	return list
}

// replier returns the group that must reply to a new message. found has the groups without a filter.
func (s *Groups) replier(name string, found repliers, offset uint64, key []byte) (*Group, *code.Error) {
	if name != "" {
		g, err := s.groups.named(name)
		if err == nil && g.filtered() && !g.selects(offset, key) {
			err = code.New(code.NotFound, "call refused: the filter of group %q does not select its key", name)
		}
		return g, err
	}
	s.env.router.matchNew(offset, key, found.add)
	switch {
	case found.n > 1:
		return nil, code.New(code.BadRequest, "call refused: several groups would receive it (%s): name the one that replies", found.names()).
			WithSubcode(code.SeveralGroups)
	case found.n == 1:
		return found.groups[0], nil
	case s.Len() == 0:
		return nil, code.New(code.NotFound, "call refused: the log has no group to receive it: create one, or start a worker")
	}
	return nil, code.New(code.NotFound, "call refused: no group's filter selects its key")
}

// OthersSelect reports whether a group other than the one that replies selects a planned call.
func (s *Groups) OthersSelect(c batch.Call, key []byte) bool {
	first, several := s.env.router.selecting(c.Offset, key)
	return several || (first != nil && first.id != c.Group)
}

// At tells the groups the sequence and the append time (us) of the batch that they are given next outside
// a step.
func (s *Groups) At(sequence uint64, at int64) {
	s.env.undo.sequence = sequence
	s.env.asOf = max(s.env.asOf, at)
}

// BeginCalls applies the result of [Groups.PlanCalls] for the batch that [Groups.At] has named.
func (s *Groups) BeginCalls(rows []batch.Call) {
	s.env.undo.on = true
	for _, c := range rows {
		s.env.calls.begin(c)
	}
	s.env.undo.on = false
}

// Outcome returns the state of a call, including uncommitted changes. It returns false if the message is
// no call, or its outcome has been forgotten. The reason of a pending call is its last attempt's error.
func (s *Groups) Outcome(offset uint64) (batch.Outcome, bool) {
	t := s.env.calls
	if c, ok := tree(&t.pending).Get(offset); ok {
		lastError := s.groups.byID[c.Group].parked[offset].Error
		return batch.Outcome{Offset: offset, Owner: c.Owner, State: batch.CallPending, Reason: lastError}, true
	}
	o, ok := tree(&t.outcomes).Get(offset)
	return t.row(offset, o), ok
}

// TakeEndedCalls returns the offsets of the calls that have ended since it was last called. The result is
// valid until the next step.
func (s *Groups) TakeEndedCalls() []uint64 {
	t := s.env.calls
	ended := t.ended
	t.ended = t.ended[:0]
	return ended
}

// PostponeOutcomes keeps all outcomes for longer, because the shard's time has jumped forward (us). It
// reports whether there are any.
func (s *Groups) PostponeOutcomes(jump int64) bool {
	t := s.env.calls
	for _, offset := range tree(&t.outcomes).Keys() {
		o, _ := tree(&t.outcomes).Get(offset)
		o.until += jump
		tree(&t.outcomes).Set(offset, o)
	}
	t.resetTimers()
	return tree(&t.outcomes).Len() > 0
}

// HasOutcomeBelow reports whether an outcome is kept for a message below an offset.
func (s *Groups) HasOutcomeBelow(offset uint64) (found bool) {
	tree(&s.env.calls.outcomes).Scan(func(first uint64, _ outcome) bool {
		found = first < offset
		return false
	})
	return found
}

// ForgetOutcomesBelow forgets the outcomes of the messages below an offset. No entry has that effect, so the
// batch that [Groups.At] has named must begin a checkpoint.
func (s *Groups) ForgetOutcomesBelow(offset uint64) {
	t := s.env.calls
	var gone batch.Outcomes
	tree(&t.outcomes).Scan(func(at uint64, o outcome) bool {
		if at < offset {
			gone.Rows = append(gone.Rows, t.row(at, o))
		}
		return at < offset
	})
	for _, r := range gone.Rows {
		t.forget(r.Offset)
	}
	s.env.dirty = true // a turn releases their memory
	s.env.undo.on = true
	s.env.undo.note(nil, func() { t.load(gone) })
	s.env.undo.on = false
}

// ForgetRepliesBelow forgets the outcomes whose replies were in the batches below a sequence. The deletion of
// those must be committed.
func (s *Groups) ForgetRepliesBelow(start uint64) {
	var gone []uint64
	s.Replies(func(offset, sequence uint64) {
		if sequence < start {
			gone = append(gone, offset)
		}
	})
	for _, offset := range gone {
		s.env.calls.forget(offset)
	}
	s.env.dirty = s.env.dirty || len(gone) > 0
}

// ReplyBytes returns the size of the replies that the log must keep.
func (s *Groups) ReplyBytes() int64 { return s.env.calls.replyBytes }

// Replies calls f with the offset of each kept reply, and the sequence of the batch that holds it.
func (s *Groups) Replies(f func(offset, sequence uint64)) {
	tree(&s.env.calls.outcomes).Scan(func(offset uint64, o outcome) bool {
		if o.state.HasReply() {
			f(offset, o.sequence)
		}
		return true
	})
}

// RelocateReply appends a reply again, within a step, if the batch at sequence has the copy that is kept.
func (s *Groups) RelocateReply(e batch.Reply, sequence uint64) {
	if o, ok := tree(&s.env.calls.outcomes).Get(e.Offset); ok && o.state.HasReply() && o.sequence == sequence {
		s.env.calls.addReply(e)
	}
}
