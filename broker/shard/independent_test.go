// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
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
