// SPDX-License-Identifier: Apache-2.0

package order

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// record is one record of an independent batch. Its name rises in the order of the calls.
type record struct {
	name, key   int
	id          int // dedup id; 0 for none
	conditional bool
	version     uint64
}

// judge is a shard that decides each record by itself.
type judge struct {
	*shard
	records  []record          // the log
	versions map[int]uint64    // current version of each key
	offsets  map[[2]int]uint64 // offset of each dedup id and key
	answers  map[[2]uint64]*wire.Published
	fences   map[[2]uint64]uint32 // lowest attempt that may still be stored
	full     bool                 // refuse all new records
}

func (j *judge) publish(f frame, records []record) (*wire.Published, *code.Error) {
	batchID := [2]uint64{f.id, f.seq}
	if retry, err := j.checkSequence(f); err != nil {
		return nil, err
	} else if retry {
		again := *j.answers[batchID]
		again.Reached |= wire.ReachedDuplicate
		return &again, nil
	}
	if f.head.Attempt < j.fences[batchID] {
		return nil, code.New(code.Unavailable, "fenced")
	}
	p := &wire.Published{BaseOffset: uint64(len(j.records))}
	winners := j.decide(records, f.head.Probe != 0, p)
	others := slices.ContainsFunc(p.Losers, func(x wire.Loser) bool { return x.Fate != batch.FateDuplicate })
	switch {
	case f.head.Probe != 0:
		return p, nil
	case j.full && (others || len(winners) > 0):
		p.Losers = slices.DeleteFunc(p.Losers, func(x wire.Loser) bool { return x.Fate != batch.FateDuplicate || x.Value >= p.BaseOffset })
		p.Refusal = wire.NewError(code.New(code.Overloaded, "full"))
	case len(winners) > 0:
		if err := j.store(f); err != nil {
			return nil, err
		}
		j.append(winners)
		p.Count = uint32(len(winners))
		j.answers[batchID] = p
	case others:
		refusal := code.New(code.Conflict, "no winner").With(code.DetailIndex, 0)
		if f.head.Attempt != 0 {
			j.fences[batchID] = f.head.Attempt
			refusal = refusal.With(code.DetailLastSequence, f.seq)
		}
		p.Refusal = wire.NewError(refusal)
		j.pass(f)
	default:
		p.Reached = wire.ReachedDuplicate
		j.pass(f)
	}
	return p, nil
}

// decide adds the losers to p, and returns the winners. It changes nothing.
func (j *judge) decide(records []record, inquiry bool, p *wire.Published) (winners []record) {
	for i, r := range records {
		offset, known := j.offsets[[2]int{r.id, r.key}]
		version := j.versions[r.key]
		for n, w := range winners {
			if w.key == r.key {
				version = p.BaseOffset + uint64(n) + 1
			}
			if w.key == r.key && w.id == r.id {
				offset, known = p.BaseOffset+uint64(n), true
			}
		}
		switch {
		case r.id != 0 && known:
			p.Losers = append(p.Losers, wire.Loser{Record: uint8(i), Fate: batch.FateDuplicate, Value: offset})
		case inquiry, r.conditional && r.version != version:
			p.Losers = append(p.Losers, wire.Loser{Record: uint8(i), Fate: batch.FateConflict, Value: version})
		default:
			winners = append(winners, r)
		}
	}
	return winners
}

func (j *judge) append(winners []record) {
	for _, w := range winners {
		j.offsets[[2]int{w.id, w.key}] = uint64(len(j.records))
		j.records = append(j.records, w)
		j.versions[w.key] = uint64(len(j.records))
	}
}

// sharedRig drives a line of independent batches, as the client's lanes do.
type sharedRig struct {
	*rig
	judge    *judge
	batches  [][]record
	outcomes map[int]Outcome // by the record's name
	names    int
	replies  []reply
}

type reply struct {
	ticket    uint64
	published *wire.Published
	err       *code.Error
}

func newSharedRig() *sharedRig {
	r := &sharedRig{rig: newRig(true), outcomes: map[int]Outcome{}}
	r.judge = &judge{
		shard: r.shard, versions: map[int]uint64{}, offsets: map[[2]int]uint64{},
		answers: map[[2]uint64]*wire.Published{}, fences: map[[2]uint64]uint32{},
	}
	r.line.Up()
	return r
}

func (r *sharedRig) pushRecords(timeout time.Duration, records ...record) *Item[int] {
	it := &Item[int]{Value: len(r.batches), Deadline: r.now.Add(timeout), Independent: len(records)}
	for i := range records {
		r.names++
		records[i].name = r.names
		if records[i].conditional {
			it.Conditions = append(it.Conditions, wire.Condition{Record: uint32(i), Version: records[i].version})
		}
	}
	r.batches = append(r.batches, records)
	r.line.Push(it)
	return it
}

func (r *sharedRig) process() bool {
	if len(r.wire) == 0 {
		return false
	}
	f := r.wire[0]
	r.wire = r.wire[1:]
	p, err := r.judge.publish(f, r.batches[f.value])
	r.replies = append(r.replies, reply{f.ticket, p, err})
	return true
}

func (r *sharedRig) respond() bool {
	if len(r.replies) == 0 {
		return false
	}
	x := r.replies[0]
	r.replies = r.replies[1:]
	r.deliver(x)
	return true
}

func (r *sharedRig) deliver(x reply) {
	defer r.collect()
	if p := x.published; p != nil {
		if err := r.line.Note(x.ticket, p); err != nil {
			panic(err)
		}
		if p.Refusal == nil {
			r.line.Stored(x.ticket, p.Reached.Has(wire.ReachedDuplicate))
			return
		}
		x.err = p.Refusal.Err()
	}
	if r.line.Requeue(x.ticket, x.err, func(int) bool { return true }) {
		return
	}
	if x.err.Class == code.ClassFatal && r.line.Fence(x.ticket, x.err) == nil {
		return
	}
	r.line.Failed(x.ticket, x.err, r.now)
}

func (r *sharedRig) collect() {
	for _, d := range r.line.Finished() {
		for i, o := range d.Item.Outcomes(d.Err, nil) {
			r.outcomes[r.batches[d.Item.Value][i].name] = o
		}
	}
}

func (r *sharedRig) lose(processed int) {
	for range processed {
		r.process()
	}
	r.late = append(r.late, r.wire...)
	r.wire, r.replies = nil, nil
	r.line.Lost()
	r.line.Up()
}

func (r *sharedRig) straggle() {
	if len(r.late) > 0 {
		_, _ = r.judge.publish(r.late[0], r.batches[r.late[0].value]) // its connection is gone
		r.late = r.late[1:]
	}
}

func (r *sharedRig) settle(fatalf func(string, ...any)) {
	r.judge.full = false
	for n := 0; r.line.Len() > 0; n++ {
		if n > 10_000 {
			fatalf("the line did not drain: %d batches left", r.line.Len())
		}
		if !r.write() && !r.process() && !r.respond() {
			r.now = r.now.Add(time.Millisecond)
		}
	}
	for len(r.late) > 0 {
		r.straggle()
	}
}

func (r *sharedRig) check(fatalf func(string, ...any), mayBeUnknown bool) {
	log := r.judge.records
	if !slices.IsSortedFunc(log, func(a, b record) int { return a.name - b.name }) {
		fatalf("stored out of order: %v", log)
	}
	for _, rec := range slices.Concat(r.batches...) {
		o, ended := r.outcomes[rec.name]
		at := slices.Index(log, rec)
		switch {
		case !ended:
			fatalf("%+v never ended", rec)
		case at >= 0 && slices.Contains(log[at+1:], rec):
			fatalf("%+v is stored twice", rec)
		case o.Err == nil && at >= 0:
			if o.Offset != uint64(at) {
				fatalf("%+v is stored at %d, and was acknowledged at %d", rec, at, o.Offset)
			}
		case o.Err == nil:
			if was := log[o.Offset]; rec.id == 0 || was.id != rec.id || was.key != rec.key || !o.Reached.Has(wire.ReachedDuplicate) {
				fatalf("%+v is not stored, and was acknowledged as %+v: %+v", rec, was, o)
			}
		case o.Err.Class == code.ClassUnknown:
			if !mayBeUnknown || o.Err.Code == code.Conflict {
				fatalf("%+v has ended with %v of class unknown", rec, o.Err)
			}
		case at >= 0:
			fatalf("%+v has ended with %v, and is stored", rec, o.Err)
		case o.Err.Code == code.Conflict && (!rec.conditional || !o.Err.Details.Set.Has(code.DetailLatest)):
			fatalf("%+v has ended with %v and %+v", rec, o.Err, o.Err.Details)
		}
	}
}

// S5, S7, R16, R17, R26: after any losses, refusals and late attempts, each record of a shared batch has its
// true outcome.
func TestIndependentRecordsGetTrueOutcomes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := newSharedRig()
		records := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) record {
			rec := record{key: rapid.IntRange(0, 1).Draw(t, "key"), id: rapid.IntRange(0, 2).Draw(t, "id")}
			rec.conditional = rapid.IntRange(0, 3).Draw(t, "conditional") > 0
			if rapid.Bool().Draw(t, "has read the key") {
				rec.version = r.judge.versions[rec.key]
			}
			return rec
		}), 1, 3)
		expired := false
		t.Repeat(map[string]func(*rapid.T){
			"push": func(t *rapid.T) { r.pushRecords(time.Hour, records.Draw(t, "records")...) },
			"write": func(*rapid.T) {
				for r.write() {
				}
			},
			"process":  func(*rapid.T) { r.process() },
			"answer":   func(*rapid.T) { r.respond() },
			"lose":     func(t *rapid.T) { r.lose(rapid.IntRange(0, 4).Draw(t, "processed")) },
			"straggle": func(*rapid.T) { r.straggle() },
			"delete":   func(t *rapid.T) { delete(r.judge.versions, rapid.IntRange(0, 1).Draw(t, "key")) },
			"fill":     func(t *rapid.T) { r.judge.full = rapid.Bool().Draw(t, "full") },
			"failover": func(*rapid.T) { r.lose(0); clear(r.shard.passed) },
			"time": func(t *rapid.T) {
				r.now = r.now.Add(time.Second)
				if rapid.IntRange(0, 4).Draw(t, "expire") == 0 {
					r.now, expired = r.now.Add(time.Hour), true
					r.line.Expire(r.now, "")
					r.collect()
				}
			},
		})
		r.settle(t.Fatalf)
		r.check(t.Fatalf, expired)
	})
}

// withOriginal returns a rig whose shard has stored dedup id 1 and key 0, at offset 0.
func withOriginal(t *testing.T) *sharedRig {
	t.Helper()
	r := newSharedRig()
	r.pushRecords(time.Hour, record{id: 1})
	r.settle(t.Fatalf)
	return r
}

// R26: an attempt in doubt may still win, so the conflict of a later attempt is not final.
func TestUnfencedLoserHasAnUnknownOutcome(t *testing.T) {
	r := withOriginal(t)
	r.pushRecords(time.Hour, record{id: 1}, record{conditional: true})
	r.write()
	r.lose(0)
	r.write()
	r.process()
	r.respond() // the line asks for a fence
	r.line.Abort(code.Closed, "closed")
	r.collect()
	if duplicate, loser := r.outcomes[2], r.outcomes[3]; duplicate.Err != nil || loser.Err.Class != code.ClassUnknown {
		t.Errorf("the duplicate has ended with %v, and the other record with %v", duplicate.Err, loser.Err)
	}
}

func TestReportedDuplicateOutlastsItsBatchsFailure(t *testing.T) {
	r := withOriginal(t)
	r.judge.full = true
	it := r.pushRecords(time.Hour, record{id: 2}, record{id: 1})
	r.write()
	r.process()
	r.respond()
	r.now = r.now.Add(time.Second)
	r.write()
	r.deliver(reply{ticket: it.Ticket, err: code.New(code.PermissionDenied, "no")})
	if fresh, duplicate := r.outcomes[2], r.outcomes[3]; fresh.Err.Code != code.PermissionDenied || duplicate.Err != nil {
		t.Errorf("the new record has ended with %v, and the duplicate with %v", fresh.Err, duplicate.Err)
	}
}

// S5: the callers of a shared batch may have made later calls, which the batch must not follow.
func TestOvertakenSharedBatchIsOnlyAnInquiry(t *testing.T) {
	r := withOriginal(t)
	r.pushRecords(time.Hour, record{id: 1}, record{conditional: true})
	r.pushRecords(time.Hour, record{key: 1}, record{key: 1, id: 1})
	r.write()
	r.write()
	r.lose(2)
	delete(r.judge.versions, 0) // the condition holds again
	r.settle(t.Fatalf)
	r.check(t.Fatalf, false)
	if err := r.outcomes[3].Err; err == nil || err.Code != code.Conflict {
		t.Errorf("the conditional record has ended with %v", err)
	}
}

// The successor of a batch without a winner must not name a sequence that the shard lacks.
func TestBatchWithoutAWinnerIsNoPredecessor(t *testing.T) {
	r := withOriginal(t)
	r.pushRecords(time.Hour, record{id: 1}, record{id: 1})
	r.settle(t.Fatalf)
	next := r.pushRecords(time.Hour, record{}, record{id: 2})
	if r.write(); next.Previous != 1 {
		t.Errorf("the next batch follows sequence %d, want 1", next.Previous)
	}
}

func TestResponseMustFitItsBatch(t *testing.T) {
	second := []wire.Loser{{Record: 1, Fate: batch.FateDuplicate}}
	for name, x := range map[string]struct {
		records  int
		response wire.Published
	}{
		"losers of a plain batch": {0, wire.Published{Count: 1, Losers: second}},
		"a loser beyond the end":  {1, wire.Published{Losers: second}},
		"an undecided record":     {3, wire.Published{Count: 1, Losers: second}},
	} {
		r := newSharedRig()
		it := r.pushRecords(time.Hour, make([]record, x.records)...)
		r.write()
		if err := r.line.Note(it.Ticket, &x.response); err == nil || err.Code != code.Protocol {
			t.Errorf("%s: %v", name, err)
		}
	}
}
