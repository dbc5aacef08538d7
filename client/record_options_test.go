// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/internal/fakebroker"
	"margay.dev/wire"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
)

// Under format version 9, a record with a condition gets its own batch. The records of one call for one shard
// share a batch.
func TestConditionalRecordGetsItsOwnBatch(t *testing.T) {
	b := fakebroker.New(t)
	b.Lack(wire.FeatureIndependent)
	b.AddLog(stream, 1)
	release := holdAll(b)
	defer release()
	p := connect(t, b).Publisher("orders")
	ctx := within(t)
	var fs []client.Future
	for range 6 { // more than the window, so the rest wait and must not be merged
		fs = append(fs,
			p.PublishAsync(ctx, client.Record{Key: []byte("k")}),
			p.PublishAsync(ctx, client.Record{Key: []byte("k")}, client.IfVersion(7)))
	}
	release()
	waitAll(t, fs)
	recs := []client.Record{
		client.Record{Key: []byte("a")}.With(client.IfAbsent()),
		{Key: []byte("b")},
		client.Record{Key: []byte("c")}.With(client.IfVersion(9)),
	}
	if _, err := p.PublishBatch(ctx, recs...); err != nil {
		t.Fatal(err)
	}
	all := b.Publishes()
	for _, x := range all[:len(all)-1] {
		if len(x.Conditions) > 0 && (x.Count != 1 || len(x.Conditions) != 1 || x.Conditions[0] != (wire.Condition{Version: 7})) {
			t.Errorf("a batch of %d has conditions %v", x.Count, x.Conditions)
		}
	}
	if last := all[len(all)-1]; last.Count != 3 || !slices.Equal(last.Conditions, []wire.Condition{{}, {Record: 2, Version: 9}}) {
		t.Errorf("the last batch has %d records and conditions %v, want the call's 3 records", last.Count, last.Conditions)
	}
}

// A conflict reports the key's current version and does not delay later records.
func TestConflictReportsTheCurrentVersion(t *testing.T) {
	b := fakebroker.New(t)
	b.Lack(wire.FeatureIndependent)
	b.AddLog(stream, 1)
	b.Script(func(s *fakebroker.Script) {
		s.Publish = func(p fakebroker.Publish) (v fakebroker.Verdict) {
			if len(p.Conditions) > 0 {
				v.Err = code.New(code.Conflict, "no").With(code.DetailLatest, 12).With(code.DetailIndex, 0)
			}
			return v
		}
	})
	p := connect(t, b).Publisher("orders")
	ctx := within(t)
	var lost, free []client.Future
	for i := range 5 {
		lost = append(lost, p.PublishAsync(ctx, client.Record{Key: []byte("k")}, client.IfVersion(3)))
		free = append(free, p.PublishAsync(ctx, client.Record{Value: []byte(value(i))}))
	}
	for _, f := range lost {
		_, err := f.Wait(ctx)
		wantError(t, err, client.ErrConflict, client.Fatal)
		if v, i, ok := client.CurrentVersion(err); !ok || v != 12 || i != 0 {
			t.Errorf("CurrentVersion = %d, %d, %v; want 12, 0, true", v, i, ok)
		}
	}
	for i, a := range waitAll(t, free) {
		if a.Offset != uint64(i) || a.Version() != uint64(i+1) {
			t.Errorf("record %d: offset %d, version %d", i, a.Offset, a.Version())
		}
	}
	if _, _, ok := client.CurrentVersion(errors.New("other")); ok {
		t.Error("CurrentVersion found a version in an unrelated error")
	}
}

// The client rejects invalid record options without sending them.
func TestInvalidRecordOptionsAreRejected(t *testing.T) {
	b := fakebroker.New(t)
	b.AddLog(stream, 2)
	c := connect(t, b)
	ctx := within(t)
	plain, named := c.Publisher("orders"), c.Publisher("orders", client.ProducerName("importer"))
	key := []byte("k")
	_, nobody := c.Publisher("orders", client.ProducerName("")).Publish(ctx, client.Record{Key: key}, client.Sequence(1))
	_, anonymous := c.Publisher("orders", client.ProducerName("x"), client.WithoutIdempotence()).Publish(ctx, client.Record{}, client.Sequence(1))
	publish := func(p *client.Publisher, rec client.Record, opts ...client.RecordOption) error {
		_, err := p.Publish(ctx, rec, opts...)
		return err
	}
	fresh := func() *client.Publisher { return c.Publisher("orders", client.ProducerName("importer")) }
	batch := func(recs ...client.Record) error {
		_, err := plain.PublishBatch(ctx, recs...)
		return err
	}
	_, unnamed := plain.Sequences(ctx)
	_, beyond := named.LastSequence(ctx, 2)
	_, anywhere := plain.ShardOf(ctx, client.Record{})
	for name, err := range map[string]error{
		"no name":                           nobody,
		"a name without idempotence":        anonymous,
		"condition without key":             publish(plain, client.Record{}, client.IfAbsent()),
		"sequence without name":             publish(plain, client.Record{Key: key}, client.Sequence(1)),
		"name without sequence":             publish(named, client.Record{Key: key}),
		"sequence 0":                        publish(fresh(), client.Record{Key: key}, client.Sequence(0)),
		"sequence and dedup id":             publish(fresh(), client.Record{Key: key, DedupID: "x"}, client.Sequence(1)),
		"dedup header set directly":         publish(plain, client.Record{Headers: []client.Header{{Key: "dedup-id"}}}),
		"dedup id in a batch of two":        batch(client.Record{Key: key, DedupID: "x"}, client.Record{Key: key}),
		"condition without key in a batch":  batch(client.Record{Key: key}, client.Record{}.With(client.IfAbsent())),
		"sequences of an unnamed producer":  unnamed,
		"last sequence of an unknown shard": beyond,
		"shard of a record without a key":   anywhere,
	} {
		if !errors.Is(err, client.ErrBadRequest) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := publish(plain, client.Record{DedupID: strings.Repeat("x", 129)}); !errors.Is(err, client.ErrTooLarge) {
		t.Errorf("a long dedup id: %v", err)
	}
	if n := len(b.Publishes()); n != 0 {
		t.Errorf("%d invalid records were sent", n)
	}
}

// The shard is chosen by the shard key, else the key, else the dedup id, so that a retry reaches
// the shard that remembers it. The shard key is not stored, and the dedup id is read back
// unchanged.
func TestShardSelectionPrecedence(t *testing.T) {
	b := fakebroker.New(t)
	b.AddLog(stream, 8)
	c := connect(t, b)
	p := c.Publisher("orders")
	ctx := within(t)
	shard := func(rec client.Record) uint32 {
		t.Helper()
		a, err := p.Publish(ctx, rec)
		if err != nil {
			t.Fatal(err)
		}
		if s, err := p.ShardOf(ctx, rec); err != nil || s != a.Shard {
			t.Errorf("ShardOf = %d, %v; the record went to shard %d", s, err, a.Shard)
		}
		return a.Shard
	}
	for i := range 20 {
		k := fmt.Appendf(nil, "key%d", i)
		home := shard(client.Record{Key: k})
		if at := shard(client.Record{Key: []byte("other"), ShardKey: k}); at != home {
			t.Errorf("with the shard key %s it went to %d, not %d", k, at, home)
		}
		if at := shard(client.Record{ShardKey: k, DedupID: "id" + string(k)}); at != home {
			t.Errorf("with the shard key %s and an id it went to %d, not %d", k, at, home)
		}
		if at := shard(client.Record{DedupID: string(k)}); at != home {
			t.Errorf("with the id %s it went to %d, not %d", k, at, home)
		}
	}
	sub, err := c.Subscribe(ctx, "orders", client.FromEarliest(), client.UntilMark())
	if err != nil {
		t.Fatal(err)
	}
	defer sub.Close()
	ids := 0
	for _, rec := range all(t, sub) {
		if rec.ShardKey != nil || len(rec.Headers) != 0 {
			t.Errorf("read %+v, want no shard key and no headers", rec)
		}
		if rec.DedupID != "" {
			ids++
		}
	}
	if ids != 40 {
		t.Errorf("%d dedup ids came back, want 40", ids)
	}
}

// A record that another producer has stored is acknowledged as a duplicate, and the producer
// continues.
func TestDuplicateOfAnotherProducer(t *testing.T) {
	b := fakebroker.New(t)
	b.AddLog(stream, 1)
	ctx := within(t)
	var said strings.Builder
	quiet := client.WithLogger(slog.New(slog.NewTextHandler(&said, nil)))
	first, second := connect(t, b).Publisher("orders"), connect(t, b, quiet).Publisher("orders")
	for round := range 3 {
		id := fmt.Sprint(round)
		a, err := first.Publish(ctx, client.Record{DedupID: id})
		if err != nil || a.Duplicate {
			t.Fatalf("%+v, %v", a, err)
		}
		var fs []client.Future
		for range 3 {
			fs = append(fs, second.PublishAsync(ctx, client.Record{DedupID: id}), second.PublishAsync(ctx, client.Record{Value: []byte("x")}))
		}
		for i, x := range waitAll(t, fs) {
			if dup := i%2 == 0; x.Duplicate != dup || (dup && x.Offset != a.Offset) {
				t.Errorf("round %d, %d: %+v, the first is at %d", round, i, x, a.Offset)
			}
		}
	}
	if err := second.Close(ctx); err != nil {
		t.Fatal(err)
	}
	if said.Len() > 0 {
		t.Errorf("unexpected log output: %s", said.String())
	}
	for _, x := range b.Publishes() {
		if x.DedupID != "" && x.Count != 1 {
			t.Errorf("a batch of %d has the id %s", x.Count, x.DedupID)
		}
	}
}

// A named producer resumes in another process, whatever the first left unacknowledged. Nothing is
// stored twice, each sequence keeps its record, and records without a key reach the same shard.
func TestNamedProducerResumes(t *testing.T) {
	b := fakebroker.New(t)
	l := b.AddLog(stream, 4)
	ctx := within(t)
	record := func(n uint64) client.Record {
		rec := client.Record{Value: fmt.Appendf(nil, "record %d", n)}
		if n%3 > 0 {
			rec.Key = fmt.Appendf(nil, "key%d", n%10)
		}
		return rec
	}
	life := func(from, to uint64, wait bool) (acks []client.Ack) {
		c := connect(t, b, client.WithDeliveryTimeout(10*time.Second))
		defer c.Close()
		p := c.Publisher("orders", client.ProducerName("importer"))
		var fs []client.Future
		for n := from; n <= to; n++ {
			fs = append(fs, p.PublishAsync(ctx, record(n), client.Sequence(n)))
		}
		if wait {
			return waitAll(t, fs)
		}
		await.True(t, "some batches to arrive", func() bool { return len(b.Publishes()) > 20 })
		return nil
	}
	life(1, 100, false)
	b.Script(func(s *fakebroker.Script) {
		var n atomic.Int64 // every lane queries its shard
		s.Publish = func(fakebroker.Publish) (v fakebroker.Verdict) {
			v.Kill = n.Add(1) == 10
			return v
		}
	})
	life(1, 100, true)
	for n, a := range life(41, 140, true) {
		if seq := n + 41; a.Duplicate != (seq <= 100) {
			t.Errorf("sequence %d: duplicate %v", seq, a.Duplicate)
		}
	}
	c := connect(t, b)
	p := c.Publisher("orders", client.ProducerName("importer"))
	last, err := p.Sequences(ctx)
	if err != nil {
		t.Fatal(err)
	}
	seen := map[string]int{}
	for s, sh := range l.Shards {
		var prev uint64
		for _, x := range sh.Batches {
			seq := x.ProducerSequence()
			if seq <= prev {
				t.Errorf("shard %d: sequence %d follows %d", s, seq, prev)
			}
			prev = seq
			seen[fmt.Sprint(seq)]++
			if at, err := p.ShardOf(ctx, record(seq), client.Sequence(seq)); err != nil || int(at) != s {
				t.Errorf("sequence %d is in shard %d, but ShardOf = %d, %v", seq, s, at, err)
			}
		}
		if last[s] != prev {
			t.Errorf("shard %d: the last stored sequence is %d, but %d was reported", s, prev, last[s])
		}
		if one, err := p.LastSequence(ctx, uint32(s)); err != nil || one != prev {
			t.Errorf("shard %d: the last stored sequence is %d, but LastSequence = %d, %v", s, prev, one, err)
		}
	}
	if len(seen) != 140 {
		t.Errorf("%d records are stored, want 140", len(seen))
	}
}

// A sequence that the shard has skipped fails with the shard's last sequence, and is not a
// duplicate.
func TestSkippedSequenceFails(t *testing.T) {
	b := fakebroker.New(t)
	b.AddLog(stream, 1)
	ctx := within(t)
	p := connect(t, b).Publisher("orders", client.ProducerName("importer"))
	for _, n := range []uint64{1, 5} {
		if _, err := p.Publish(ctx, client.Record{}, client.Sequence(n)); err != nil {
			t.Fatal(err)
		}
	}
	for _, p := range []*client.Publisher{p, connect(t, b).Publisher("orders", client.ProducerName("importer"))} {
		_, err := p.Publish(ctx, client.Record{}, client.Sequence(3))
		wantError(t, err, client.ErrOutOfOrder, client.Fatal)
		if last := client.AsError(err).Details.LastSequence; last != 5 {
			t.Errorf("LastSequence = %d, want 5", last)
		}
		a, err := p.Publish(ctx, client.Record{}, client.Sequence(5))
		if err != nil || !a.Duplicate {
			t.Errorf("%+v, %v", a, err)
		}
	}
	if a, err := p.Publish(ctx, client.Record{}, client.Sequence(6)); err != nil || a.Duplicate || a.Offset != 2 {
		t.Errorf("%+v, %v", a, err)
	}
}

// If the broker or the client refuses a named publisher's record, later records do not skip it, and
// Flush reports the failure.
func TestNamedPublisherStopsAtAnUnstoredRecord(t *testing.T) {
	for name, bad := range map[string]client.Record{
		"by the broker": {Value: []byte("bad")},
		"by the client": {Value: make([]byte, 9<<20)},
	} {
		t.Run(name, func(t *testing.T) {
			b := fakebroker.New(t)
			b.AddLog(stream, 1)
			b.Script(func(s *fakebroker.Script) {
				s.Publish = func(p fakebroker.Publish) (v fakebroker.Verdict) {
					if p.Values[0] == "bad" {
						v.Err = code.New(code.PermissionDenied, "no")
					}
					return v
				}
			})
			ctx := within(t)
			c := connect(t, b)
			p := c.Publisher("orders", client.ProducerName("importer"))
			for n := uint64(1); n <= 20; n++ {
				rec := client.Record{Value: []byte("good")}
				if n == 7 {
					rec = bad
				}
				p.PublishAsync(ctx, rec, client.Sequence(n))
			}
			if err := p.Flush(ctx); err == nil {
				t.Fatal("Flush succeeded, want an error")
			}
			_, err := p.Publish(ctx, client.Record{Value: []byte("good")}, client.Sequence(30))
			wantError(t, err, client.ErrClosed, client.Fatal)
			again := c.Publisher("orders", client.ProducerName("importer"))
			if last, err := again.LastSequence(ctx, 0); err != nil || last != 6 {
				t.Fatalf("the last sequence is %d, %v; want 6", last, err)
			}
			if a, err := again.Publish(ctx, client.Record{Value: []byte("good")}, client.Sequence(7)); err != nil || a.Duplicate || a.Offset != 6 {
				t.Fatalf("Publish by the resumed producer = %+v, %v; want offset 6", a, err)
			}
		})
	}
}
