// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// write describes one record of an independent batch.
type write struct {
	key, id string // "" for none
	deletes bool
	expects *uint64 // the version that the key must have; nil for no condition
}

func (w write) record() batch.Record {
	r := batch.Record{Timestamp: 1}
	if w.key != "" {
		r.Key = []byte(w.key)
	}
	if !w.deletes {
		r.Value = []byte("v")
	}
	if w.id != "" {
		r.Headers = []batch.Header{{Key: batch.DedupHeader, Value: []byte(w.id)}}
	}
	return r
}

// independent returns a passable publish that follows the sequence before it.
func independent(tb testing.TB, producer, sequence uint64, writes ...write) *shard.Publish {
	tb.Helper()
	p := &shard.Publish{Independent: true, Passable: true, Previous: max(sequence, 1) - 1, To: fmt.Sprint(producer, "/", sequence)}
	b := batch.NewBuilder(batch.Limits{})
	b.ShareIDs()
	for i, w := range writes {
		if err := b.Add(w.record()); err != nil {
			tb.Fatal(err)
		}
		if w.expects != nil {
			p.Conditions = append(p.Conditions, shard.Condition{Record: i, Version: *w.expects})
		}
	}
	var err error
	if p.Batch, err = b.Build(producer, sequence, batch.None); err != nil {
		tb.Fatal(err)
	}
	return p
}

// decided publishes a batch, commits all, and returns the batch's response.
func (l *log) decided(p *shard.Publish) shard.Answer {
	l.t.Helper()
	l.responses = nil
	l.step(p)
	l.flush()
	i := slices.IndexFunc(l.responses, func(a shard.Answer) bool { return a.To == p.To })
	if i < 0 {
		l.t.Fatal("no response was sent")
	}
	return l.responses[i]
}

// outcomes describes a response: the winners' offsets, each loser, and the code of any error.
func outcomes(a shard.Answer) string {
	if a.Err != nil {
		return "error " + a.Err.Code.Error()
	}
	var parts []string
	if a.Ack.Count > 0 {
		parts = append(parts, fmt.Sprintf("%d at %d", a.Ack.Count, a.Ack.BaseOffset))
	}
	names := [...]string{"stored", "duplicate", "conflict", "too many", "unmatched", "forgotten"}
	for _, x := range a.Ack.Losers {
		parts = append(parts, fmt.Sprintf("#%d %s %d", x.Record, names[x.Fate], x.Value))
	}
	if a.Ack.Refusal != nil {
		parts = append(parts, "refusal "+a.Ack.Refusal.Code.Error())
	}
	return strings.Join(parts, ", ")
}

func wantOutcomes(t *testing.T, a shard.Answer, want string) {
	t.Helper()
	if got := outcomes(a); got != want {
		t.Fatalf("the response is %q, want %q (error: %v)", got, want, a.Err)
	}
}

func sharedLog(t *testing.T, cfg shard.Config) *log {
	t.Helper()
	cfg.SharedIDs = true
	l := newLog(t, cfg)
	l.step(shard.WantKeys{}) // an empty shard has its index at once
	l.flush()
	return l
}

// R16, R17: each record sees the earlier winners of its batch, and no loser.
func TestIndependentRecordsAreDecidedInOrder(t *testing.T) {
	absent, first := new(uint64(0)), new(uint64(1))
	for name, tc := range map[string]struct {
		writes []write
		want   string
	}{
		"all win":                   {[]write{{key: "a", id: "x"}, {key: "b", expects: absent}, {}}, "3 at 1"},
		"duplicate of the log":      {[]write{{key: "a"}, {key: "old", id: "known"}}, "1 at 1, #1 duplicate 0"},
		"id twice":                  {[]write{{key: "old", id: "known"}, {}, {key: "a", id: "x"}, {key: "a", id: "x"}}, "2 at 1, #0 duplicate 0, #3 duplicate 2"},
		"id with two keys":          {[]write{{key: "a", id: "x"}, {key: "b", id: "x"}, {id: "x"}}, "3 at 1"},
		"one version twice":         {[]write{{key: "old", expects: first}, {key: "old", expects: first}}, "1 at 1, #1 conflict 2"},
		"plain record first":        {[]write{{}, {key: "a"}, {key: "a", expects: absent}}, "2 at 1, #2 conflict 3"},
		"plain record last":         {[]write{{key: "a", expects: absent}, {key: "a"}}, "2 at 1"},
		"tombstone first":           {[]write{{key: "old", deletes: true}, {key: "old", expects: first}, {key: "old", expects: absent}}, "2 at 1, #1 conflict 0"},
		"a loser has no version":    {[]write{{key: "a", expects: first}, {key: "a", expects: absent}}, "1 at 1, #0 conflict 0"},
		"a loser has no id":         {[]write{{key: "a", id: "x", expects: first}, {key: "a", id: "x"}}, "1 at 1, #0 conflict 0"},
		"duplicate before conflict": {[]write{{key: "a", id: "x", expects: absent}, {key: "a", id: "x", expects: absent}}, "1 at 1, #1 duplicate 1"},
		"only duplicates":           {[]write{{key: "old", id: "known"}, {key: "old", id: "known", expects: absent}}, "#0 duplicate 0, #1 duplicate 0"},
		"no winner":                 {[]write{{key: "old", id: "known"}, {key: "old", expects: absent}}, "#0 duplicate 0, #1 conflict 1, refusal conflict"},
	} {
		t.Run(name, func(t *testing.T) {
			l := sharedLog(t, shard.Config{})
			l.decided(independent(t, 7, 1, write{key: "old", id: "known"}))
			a := l.decided(independent(t, 7, 2, tc.writes...))
			wantOutcomes(t, a, tc.want)
			if got := l.core.View().Ceiling; got != 1+uint64(a.Ack.Count) {
				t.Errorf("the log ends at offset %d after %d winners", got, a.Ack.Count)
			}
			if !l.follows(3) {
				t.Error("the producer's next batch was refused")
			}
		})
	}
}

// mixed returns a batch of producer 7 with a duplicate, a conflict and two winners, for a log that has stored "old".
func mixed(t *testing.T, sequence uint64) *shard.Publish {
	t.Helper()
	return independent(t, 7, sequence,
		write{key: "old", id: "known"}, write{key: "a", id: "x"}, write{key: "old", expects: new(uint64(0))}, write{key: "b"})
}

// withOld returns a log in which producer 7 has stored the key "old" with the id "known", at offset 0.
func withOld(t *testing.T, cfg shard.Config) *log {
	t.Helper()
	l := sharedLog(t, cfg)
	l.step(independent(t, 7, 1, write{key: "old", id: "known"}))
	l.flushEverywhere()
	return l
}

func (l *log) flushEverywhere() {
	l.flush()
	l.step(shard.Quorum{Length: uint64(len(l.batches))})
	l.collect()
}

// restoreFromNote replaces the core with one that has replayed only a state note.
func (l *log) restoreFromNote() {
	l.t.Helper()
	l.reopen()
	checkpoint, extra := l.core.Note()
	l.core = shard.New(l.cfg)
	for _, b := range checkpoint {
		if err := l.core.Replay(b); err != nil {
			l.t.Fatal(err)
		}
	}
	if err := l.core.RestoreNote(extra); err != nil {
		l.t.Fatal(err)
	}
	l.core.Recovered(uint64(len(l.batches)), l.batches[len(l.batches)-1].NextOffset(), false)
}

// S7, R16, R26: a retry is not decided again, even if its loser would win by now.
func TestRetryGetsTheSameWinners(t *testing.T) {
	for name, restart := range map[string]func(*log){
		"same leader": func(*log) {},
		"replay":      (*log).reopen,
		"state note":  (*log).restoreFromNote,
		"checkpoint": func(l *log) {
			l.core.Roll(l.now, 0, &l.eff)
			l.flush()
			l.reopen()
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := withOld(t, shard.Config{})
			first := l.decided(mixed(t, 2))
			wantOutcomes(t, first, "2 at 1, #0 duplicate 0, #2 conflict 1")
			l.decided(independent(t, 8, 1, write{key: "old", deletes: true}))
			restart(l)
			if l.core.View().Keys == nil {
				wantCode(t, l.decided(mixed(t, 2)).Err, code.Opening)
				l.learn()
			}
			retry := l.decided(mixed(t, 2))
			wantOutcomes(t, retry, "2 at 1, #0 duplicate 0, #2 conflict 0")
			if !retry.Ack.Duplicate || retry.Ack.Losers[0] != first.Ack.Losers[0] || l.core.View().Ceiling != 4 {
				t.Errorf("the retry got %+v after %+v, and the log ends at %d", retry.Ack, first.Ack, l.core.View().Ceiling)
			}
		})
	}
}

// S7: what the shard has forgotten makes only that record's outcome unknown.
func TestRetryReportsWhatIsForgotten(t *testing.T) {
	l := withOld(t, shard.Config{})
	l.decided(mixed(t, 2))
	l.now += shard.DefaultDedupWindow.Microseconds()
	wantOutcomes(t, l.decided(mixed(t, 2)), "2 at 1, #0 forgotten 0, #2 conflict 1")
	wantOutcomes(t, l.decided(independent(t, 8, 1, write{key: "old", id: "known"})), "1 at 3")
	wantOutcomes(t, l.decided(mixed(t, 2)), "2 at 1, #0 forgotten 0, #2 conflict 4")
	l.step(shard.KeyRoom{Err: code.New(code.TooMany, "no key memory")})
	wantOutcomes(t, l.decided(mixed(t, 2)), "2 at 1, #0 forgotten 0, #2 forgotten 0")
}

// S2: the winners may still be rolled back.
func TestRetryWithLosersWaitsForItsOriginal(t *testing.T) {
	l := withOld(t, shard.Config{})
	l.responses = nil
	l.step(mixed(t, 2))
	l.step(mixed(t, 2))
	if l.write(); len(l.responses) > 0 {
		t.Fatalf("before the flush, the response is %q", outcomes(l.lastResponse()))
	}
	if l.flush(); len(l.responses) != 2 {
		t.Fatalf("after the flush, the responses are %+v", l.responses)
	}
	wantOutcomes(t, l.lastResponse(), "2 at 1, #0 duplicate 0, #2 conflict 1")
}

func TestRetryWithOtherRecordsIsNotAcknowledged(t *testing.T) {
	l := withOld(t, shard.Config{})
	l.decided(mixed(t, 2))
	a := l.decided(independent(t, 7, 2, write{key: "a"}, write{key: "b"}))
	if wantCode(t, a.Err, code.OutOfOrder); a.Err.Class != code.ClassUnknown {
		t.Errorf("the error has the class %v", a.Err.Class)
	}
}

// A rollback would make a loser's outcome false, so no ack level gets it early.
func TestLosersWaitForTheCommit(t *testing.T) {
	absent := new(uint64(0))
	for name, writes := range map[string][]write{
		"some win":        {{key: "p", id: "pending"}, {key: "a"}},
		"only duplicates": {{key: "old", id: "known"}, {key: "p", id: "pending"}},
		"no winner":       {{key: "old", id: "known"}, {key: "p", expects: absent}},
	} {
		t.Run(name, func(t *testing.T) {
			l := withOld(t, shard.Config{MinAck: shard.AckNone})
			l.responses = nil
			l.step(independent(t, 8, 1, write{key: "p", id: "pending"}))
			p := independent(t, 7, 2, writes...)
			p.Level = shard.AckNone
			l.step(p)
			if l.write(); len(l.responses) > 0 {
				t.Fatalf("before the flush, the response is %q", outcomes(l.lastResponse()))
			}
			if l.flush(); len(l.responses) != 2 || !l.lastResponse().Ack.Committed || l.lastResponse().Ack.Replicas != 1 {
				t.Fatalf("after the flush, the responses are %+v", l.responses)
			}
		})
	}
}

// R26: a failover must not lose the batch that keeps a late attempt from storing a refused record.
func TestRefusedLoserNeedsAMajorityUnderWeakAcks(t *testing.T) {
	weak := shard.Config{Replicas: []string{"n1", "n2", "n3"}, Rule: shard.AckLeader, MinAck: shard.AckLeader}
	l := withOld(t, weak)
	wantOutcomes(t, l.decided(independent(t, 7, 2, write{key: "old", id: "known"}, write{})), "1 at 1, #0 duplicate 0")
	l.responses = nil
	l.step(mixed(t, 3))
	if l.flush(); len(l.responses) > 0 {
		t.Fatalf("only the leader has the batch, and the response is %q", outcomes(l.lastResponse()))
	}
	l.flushEverywhere()
	wantOutcomes(t, l.lastResponse(), "2 at 2, #0 duplicate 0, #2 conflict 1")
}

// R26
func TestBatchWithoutAWinnerIsFenced(t *testing.T) {
	l := withOld(t, shard.Config{})
	lock := func(attempt uint32) shard.Answer {
		p := independent(t, 7, 2, write{key: "old", id: "known"}, write{key: "old", expects: new(uint64(0))})
		p.Attempt = attempt
		return l.decided(p)
	}
	if refusal := lock(0).Ack.Refusal; refusal.Details.Set.Has(code.DetailLastSequence) || refusal.Details.Index != 1 || refusal.Details.Latest != 1 {
		t.Fatalf("the first attempt's refusal has the details %+v", refusal.Details)
	}
	if refusal := lock(1).Ack.Refusal; refusal.Details.LastSequence != 2 {
		t.Fatalf("the fenced refusal has the details %+v", refusal.Details)
	}
	l.decided(independent(t, 8, 1, write{key: "old", deletes: true}))
	l.reopen()
	l.step(shard.WantKeys{})
	l.collect()
	l.learn()
	wantOutcomes(t, lock(0), "#0 duplicate 0, refusal out_of_order")
}

// S5, R17: a refusal of the whole batch leaves its sequence open, and its duplicates still succeed.
func TestWholeRefusalListsOnlyDuplicates(t *testing.T) {
	for name, tc := range map[string]struct {
		cfg    shard.Config
		before shard.Event
		want   code.Code
	}{
		"full table": {cfg: shard.Config{MaxDedupIDs: 1}, before: shard.Time{}, want: code.TooMany},
		"full disk":  {before: shard.Space{Full: true}, want: code.StorageFull},
		"read-only":  {before: shard.ReadOnly{Refusal: code.New(code.Unavailable, "read-only")}, want: code.Unavailable},
	} {
		t.Run(name, func(t *testing.T) {
			l := withOld(t, tc.cfg)
			l.step(tc.before)
			writes := []write{{key: "a", id: "x"}, {key: "a", id: "x"}, {key: "old", expects: new(uint64(0))}, {key: "a", id: "y"}}
			wantOutcomes(t, l.decided(independent(t, 7, 2, writes...)), "error "+tc.want.Error())
			writes = append(writes, write{key: "old", id: "known"})
			wantOutcomes(t, l.decided(independent(t, 7, 2, writes...)), "#4 duplicate 0, refusal "+tc.want.Error())
			wantCode(t, l.decided(independent(t, 7, 3, write{})).Err, code.OutOfOrder)
			wantOutcomes(t, l.decided(independent(t, 7, 2, writes[4])), "#0 duplicate 0")
		})
	}
}

func TestOnlyWinnersNeedSpaceForTheirIDs(t *testing.T) {
	l := withOld(t, shard.Config{MaxDedupIDs: 2})
	a := l.decided(independent(t, 7, 2, write{key: "old", id: "y", expects: new(uint64(0))}, write{key: "a", id: "x"}, write{key: "a", id: "x"}))
	wantOutcomes(t, a, "1 at 1, #0 conflict 1, #2 duplicate 1")
	wantOutcomes(t, l.decided(independent(t, 7, 3, write{key: "a", id: "x"})), "#0 duplicate 1")
}

func TestTableThatIsNotFullTakesAWholeBatch(t *testing.T) {
	l := withOld(t, shard.Config{MaxDedupIDs: 2})
	wantOutcomes(t, l.decided(independent(t, 7, 2, write{id: "x"}, write{id: "y"}, write{id: "z"})), "3 at 1")
	wantCode(t, l.decided(independent(t, 7, 3, write{id: "more"})).Err, code.TooMany)
}

func TestErrorOfAConditionNamesItsRecord(t *testing.T) {
	absent := new(uint64(0))
	l := withOld(t, shard.Config{})
	l.step(shard.RaisePlacement{Level: shard.PlacementScattered})
	l.flush()
	for _, tc := range []struct {
		writes []write
		want   code.Code
		index  int // -1 for none
	}{
		{[]write{{key: "a"}, {key: "b", expects: absent}}, code.Unsupported, 1},
		{[]write{{key: "a", expects: absent}, {key: "b", expects: absent}}, code.Unsupported, -1},
		{[]write{{key: "a"}, {expects: absent}}, code.BadRequest, 1},
	} {
		err := l.decided(independent(t, 7, 2, tc.writes...)).Err
		wantCode(t, err, tc.want)
		if index, has := err.Details.Get(code.DetailIndex); has != (tc.index >= 0) || (has && int(index) != tc.index) {
			t.Errorf("%v has the details %+v, want index %d", err, err.Details, tc.index)
		}
	}
	a := l.decided(independent(t, 7, 2, write{key: "old", id: "known", expects: absent}, write{key: "a"}))
	wantOutcomes(t, a, "1 at 1, #0 duplicate 0") // a duplicate's condition does not count
}

func TestMaxKeysFailsOnlyItsOwnRecords(t *testing.T) {
	l := cache(t, func(c *shard.Config) { c.MaxKeys, c.SharedIDs = 3, true })
	l.set("old", "v")
	l.flush()
	writes := []write{
		{key: "a", expects: new(uint64(9))},
		{key: "b"},
		{key: "b"},
		{key: "c"},
		{key: "d"},
		{key: "old"},
		{key: "e", deletes: true},
		{key: "d", id: "x"},
		{key: "c"},
	}
	const want = "6 at 1, #0 conflict 0, #4 too many 3, #7 too many 3"
	wantOutcomes(t, l.decided(independent(t, 7, 1, writes...)), want)
	wantOutcomes(t, l.decided(independent(t, 7, 1, writes...)), want)
	wantOutcomes(t, l.decided(independent(t, 7, 2, write{key: "d", id: "x"})), "#0 too many 3, refusal conflict")
}

// The key that fills the cache may be rolled back.
func TestTooManyKeysWaitsForPendingKeys(t *testing.T) {
	l := cache(t, func(c *shard.Config) { c.MaxKeys, c.SharedIDs = 1, true })
	l.set("pending", "v")
	l.step(independent(t, 7, 1, write{key: "a", id: "x"}))
	l.eff.Append = nil
	l.step(shard.WriteFailed{Err: code.New(code.StorageFull, "full")})
	l.collect()
	wantOutcomes(t, l.responses[slices.IndexFunc(l.responses, func(a shard.Answer) bool { return a.To == "7/1" })], "error storage_full")
}

func TestKeysThatMayFitSoonRefuseTheWholeBatch(t *testing.T) {
	l := cache(t, func(c *shard.Config) { c.MaxKeys, c.SharedIDs = 2, true })
	l.set("old", "v")
	l.setExpiring("brief", 1, time.Second)
	l.flush()
	writes := []write{{key: "old", id: "x"}, {key: "a"}}
	l.now += 2 * time.Second.Microseconds()
	wantOutcomes(t, l.decided(independent(t, 7, 1, writes...)), "error overloaded")
	l.pass(l.now + 1)
	l.step(shard.KeyRoom{Err: code.New(code.TooMany, "no key memory")})
	err := l.decided(independent(t, 7, 1, append(writes, write{key: "old"}, write{key: "b"})...)).Err
	if wantCode(t, err, code.TooMany); err.Details.Index != 1 || err.Details.Refused != code.IndexesOf([]uint64{0b1010}) {
		t.Errorf("the refusal has the details %+v", err.Details)
	}
}

func TestInquiryStoresNothingAndListsEveryRecord(t *testing.T) {
	for want, cfg := range map[string]shard.Config{
		"forgotten 0": {}, "too many 5": {KeepNewest: true, MaxKeys: 5}, "unmatched 0": {KeepUnsettled: true},
	} {
		l := withOld(t, cfg)
		p := independent(t, 0, 0, write{key: "a", id: "x"}, write{key: "old", id: "known", expects: new(uint64(0))},
			write{key: "old", id: "y", expects: new(uint64(1))}, write{key: "b"})
		p.Probe = 1
		wantOutcomes(t, l.decided(p), "#0 forgotten 0, #1 duplicate 0, #2 conflict 1, #3 "+want)
		if end := l.core.View().Ceiling; end != 1 {
			t.Errorf("the log ends at offset %d", end)
		}
	}
}

func TestIndependentBatchIsValidated(t *testing.T) {
	for name, tc := range map[string]struct {
		edit func(*shard.Publish)
		want code.Code
	}{
		"ids in an atomic batch": {func(p *shard.Publish) { p.Independent = false }, code.BadRequest},
		"increment":              {func(p *shard.Publish) { p.Derives = []shard.Derive{{Op: shard.OpAdd}} }, code.BadRequest},
		"call":                   {func(p *shard.Publish) { p.Call = &group.CallSettings{} }, code.BadRequest},
		"external producer":      {func(p *shard.Publish) { p.External = true }, code.BadRequest},
		"Kafka producer":         {func(p *shard.Publish) { p.Epoch.Family = 1 }, code.BadRequest},
		"staged":                 {func(p *shard.Publish) { p.Connection = 1 }, code.BadRequest},
		"condition out of range": {func(p *shard.Publish) { p.Conditions[0].Record = 4 }, code.BadRequest},
		"too many records":       {func(p *shard.Publish) { p.Batch = records(t, 7, 1, batch.MaxIndependent+1) }, code.BadRequest},
	} {
		t.Run(name, func(t *testing.T) {
			l, p := sharedLog(t, shard.Config{}), mixed(t, 1)
			tc.edit(p)
			wantCode(t, l.decided(p).Err, tc.want)
		})
	}
}

// The previous release could not read such a batch.
func TestIndependentBatchWaitsForTheFormat(t *testing.T) {
	l := newLog(t, shard.Config{})
	atomic := mixed(t, 1)
	atomic.Independent = false
	for _, p := range []*shard.Publish{atomic, independent(t, 7, 1, write{key: "a", expects: new(uint64(0))}, write{})} {
		if err := l.decided(p).Err; err == nil || err.Class != code.ClassRefused || len(l.batches) > 0 {
			t.Fatalf("the error is %v, and the log has %d batches", err, len(l.batches))
		}
	}
	l.cfg.SharedIDs = true
	l.core.Update(l.cfg)
	wantOutcomes(t, l.decided(mixed(t, 1)), "3 at 0, #2 conflict 1")
}

func TestFullIndependentBatch(t *testing.T) {
	l := sharedLog(t, shard.Config{})
	writes := make([]write, batch.MaxIndependent)
	for i := range writes {
		writes[i] = write{key: fmt.Sprint(min(i, len(writes)-2)), id: "x", expects: new(uint64(0))}
	}
	for range 2 {
		wantOutcomes(t, l.decided(independent(t, 7, 1, writes...)), "255 at 0, #255 duplicate 254")
	}
}
