// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// careful returns a passable publish of producer 7 that follows the sequence before it. It has the dedup id if
// that is not empty, and otherwise requires that the key "k" is absent.
func (l *log) careful(sequence uint64, id string) *shard.Publish {
	p := &shard.Publish{Previous: sequence - 1, Passable: true, To: fmt.Sprint("7/", sequence)}
	r := batch.Record{Key: []byte("k"), Value: []byte("v"), Timestamp: 1}
	if id == "" {
		p.Conditions = []shard.Condition{{Version: 0}}
	} else {
		r.Headers = []batch.Header{{Key: batch.DedupHeader, Value: []byte(id)}}
	}
	p.Batch = build(l.t, 7, sequence, r)
	return p
}

// follows reports whether the shard appends a plain batch of producer 7 after the sequence before it.
func (l *log) follows(sequence uint64) bool {
	l.write()
	l.publish(7, sequence, sequence-1, 1)
	return len(l.eff.Append) > 0
}

// S5: only a batch that has ended lets its successors pass, and it is never stored after them.
func TestSuccessorsPassOnlyADuplicateOrAConflict(t *testing.T) {
	weak := shard.Config{Replicas: []string{"n1", "n2", "n3"}, Rule: shard.AckLeader}
	for name, tc := range map[string]struct {
		cfg    shard.Config
		id     string
		edit   func(*shard.Publish)
		passes bool
	}{
		"conflict":          {passes: true},
		"duplicate":         {id: "known", passes: true},
		"not passable":      {edit: func(p *shard.Publish) { p.Passable = false }},
		"too many ids":      {cfg: shard.Config{MaxDedupIDs: 1}, id: "new"},
		"transient refusal": {edit: func(p *shard.Publish) { p.Refusal = code.New(code.StorageFull, "full") }},
		"bad condition":     {edit: func(p *shard.Publish) { p.Conditions[0].Record = 1 }},
		"weak acks":         {cfg: weak, id: "known"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLog(t, tc.cfg)
			l.put("k", "first", 0)
			l.tell("known")
			l.publish(7, 1, 0, 1)
			l.flush()
			p := l.careful(2, tc.id)
			if tc.edit != nil {
				tc.edit(p)
			}
			l.step(p)
			if l.follows(4) {
				t.Fatal("a batch has passed one that the shard has never seen")
			}
			if got := l.follows(3); got != tc.passes {
				t.Fatalf("the successor was appended: %t", got)
			}
			if !tc.passes {
				return
			}
			l.flush()
			l.step(l.careful(2, "new"))
			l.flush()
			wantCode(t, l.lastResponse().Err, code.OutOfOrder)
		})
	}
}

// R26: only a fence keeps out a late attempt that names no predecessor, once its producer is evicted. So the
// client must get the chance to ask for one.
func TestFirstStoredBatchPassesNone(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.put("k", "first", 0)
	l.flush()
	for sequence := uint64(1); sequence <= 2; sequence++ { // conflicts still follow each other
		l.step(l.careful(sequence, ""))
		l.flush()
		wantCode(t, l.lastResponse().Err, code.Conflict)
	}
	if l.follows(3) {
		t.Fatal("the producer's first stored batch has passed a conflict")
	}
	l.write()
	l.publish(7, 3, 0, 1)
	if len(l.eff.Append) == 0 {
		t.Error("it was refused without a predecessor too")
	}
}

// S5: the client sends a conflict again if its cause is rolled back, so its successors must wait for it.
func TestRolledBackConflictLetsNoSuccessorPass(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.put("other", "builds the index", 0)
	l.publish(7, 1, 0, 1)
	l.flush()
	l.set("k", "pending")
	l.step(l.careful(2, ""))
	l.eff.Append = nil
	l.step(shard.WriteFailed{Err: code.New(code.StorageFull, "full")})
	if l.follows(3) {
		t.Error("the successor was appended")
	}
}

// S5: a passed batch may be stored by its retry. What followed it is then decided again.
func TestStoredRetryEndsThePass(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.tell("known")
	l.step(l.careful(1, "known"))
	l.step(l.careful(2, "known"))
	l.flush()
	l.now += 2 * shard.DefaultDedupWindow.Microseconds()
	l.step(l.careful(1, "known"))
	if l.follows(3) {
		t.Error("a batch has passed its predecessor's retry")
	}
}

func TestRefusalListsTheKeysThatDoNotFit(t *testing.T) {
	l := cache(t, func(c *shard.Config) { c.MaxKeys = 3 })
	l.set("old", "v")
	l.setExpiring("brief", 1, time.Second)
	l.flush()
	refused := func() (indexes []int) {
		var records []batch.Record
		for _, key := range []string{"fits", "a", "old", "b", "c"} {
			records = append(records, batch.Record{Key: []byte(key), Value: []byte("v"), Timestamp: 1})
		}
		l.step(&shard.Publish{Batch: build(t, 0, 0, records...)})
		l.write()
		for i := range records {
			if l.lastResponse().Err.Details.Refused.Has(i) {
				indexes = append(indexes, i)
			}
		}
		return indexes
	}
	if got := refused(); !slices.Equal(got, []int{1, 3, 4}) {
		t.Errorf("it lists %v", got)
	}
	l.now += 2 * time.Second.Microseconds()
	if got := refused(); got != nil {
		t.Errorf("it lists %v, although an expired key will make way for one", got)
	}
}
