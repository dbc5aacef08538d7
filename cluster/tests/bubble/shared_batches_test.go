// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"fmt"
	"net/netip"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// resultOf describes what a caller can branch on.
func resultOf(ack client.Ack, err error) string {
	if e := client.AsError(err); e != nil {
		details := e.Details
		details.Refused = code.Indexes{}
		return fmt.Sprintf("%s of class %s with %+v", e.Code.Error(), e.Class, details)
	}
	return fmt.Sprintf("offset %d, duplicate %t, committed %t", ack.Offset, ack.Duplicate, ack.Committed)
}

// mixedRecord returns the i-th of a series in which ids repeat, with the same key or another, and
// conditions hold or fail.
func mixedRecord(preset string, i int) client.Record {
	rec := client.Record{Key: fmt.Append(nil, "k", i%7), Value: []byte("v")}
	if i%3 != 0 {
		rec.DedupID = fmt.Sprint(i / 30 * (i % 2))
	}
	switch i % 5 {
	case 0:
		rec = rec.With(client.IfAbsent())
	case 1:
		rec = rec.With(client.IfVersion(uint64(i / 4)))
	case 2:
		if preset != control.PresetCache { // a delete frees its key's share of max_keys only once it is committed
			rec.Value = nil
		}
	}
	return rec
}

// R16, R17: a record's neighbors in a batch change nothing about its result.
func TestSharedRecordsGetTheResultsOfLoneOnes(t *testing.T) {
	const records = 600
	logs := map[string]struct {
		preset string
		spec   control.LogSpec
		code   code.Code // an error that the case must meet
	}{
		"stream":    {control.PresetStream, control.LogSpec{}, code.Conflict},
		"max_keys":  {control.PresetCache, control.LogSpec{MaxKeys: new(int64(4))}, code.TooMany},
		"unmatched": {control.PresetQueue, control.LogSpec{Unmatched: new(control.UnmatchedRefuse)}, code.NotFound},
	}
	for name, log := range logs {
		t.Run(name, func(t *testing.T) {
			overLink(t, shortLink, func(t *testing.T, x *farNode) {
				ctx, c := t.Context(), x.connect()
				open := func(name string) *client.Publisher {
					spec := log.spec
					spec.Name, spec.Shards = name, new(1)
					must(x.API().Logs(log.preset).Create(ctx, control.DefaultTenant, control.DefaultNamespace, spec))(t)
					if log.preset == control.PresetQueue {
						must(0, c.Queue(name).Group("g").Ensure(ctx, client.GroupConfig{Filter: client.MatchKeys("k0", "k1", "k2")}))(t)
					}
					p := c.Publisher(name)
					must(p.Publish(ctx, client.Record{Key: []byte("k0")}, client.IfAbsent()))(t) // builds the key index
					return p
				}
				alone, shared := open("alone"), open("shared")
				start := time.Now()
				futures := make([]client.Future, records)
				for i := range futures {
					futures[i] = shared.PublishAsync(ctx, mixedRecord(log.preset, i))
				}
				<-futures[records-1].Done()
				if trips := x.tripsSince(start); trips > 4 {
					t.Errorf("%d records took %.0f round trips", records, trips)
				}
				met := false
				for i, f := range futures {
					ack, err := alone.Publish(ctx, mixedRecord(log.preset, i))
					met = met || (err != nil && code.From(err).Code == log.code)
					if got, want := resultOf(f.Wait(ctx)), resultOf(ack, err); got != want {
						t.Fatalf("record %d has got %s, and alone %s", i, got, want)
					}
				}
				if !met {
					t.Errorf("no record has got %v", log.code)
				}
			})
		})
	}
}

func TestFullTableOfIDsRefusesOnlyNewIDs(t *testing.T) {
	overLink(t, shortLink, func(t *testing.T, x *farNode) {
		x.Create(control.StreamSpec{Name: "s", Shards: new(1), MaxDedupIDs: new(int64(1))})
		ctx, p := t.Context(), x.connect().Publisher("s")
		must(p.Publish(ctx, client.Record{DedupID: "known"}))(t)
		refusal := resultOf(p.Publish(ctx, client.Record{DedupID: "new"}))
		futures := make([]client.Future, 300)
		for i := range futures {
			futures[i] = p.PublishAsync(ctx, client.Record{DedupID: []string{"known", fmt.Sprint(i), ""}[i%3]})
		}
		for i, f := range futures {
			want := []string{
				resultOf(client.Ack{Duplicate: true, Committed: true}, nil), refusal,
				resultOf(client.Ack{Offset: uint64(i/3 + 1), Committed: true}, nil),
			}
			if got := resultOf(f.Wait(ctx)); got != want[i%3] {
				t.Fatalf("record %d has got %s, want %s", i, got, want[i%3])
			}
		}
	})
}

// S7, R16: the broker has stored the successor of a shared batch without a winner, and dies with all responses.
func TestOvertakenSharedBatchKeepsItsOutcomes(t *testing.T) {
	overLink(t, longLink, func(t *testing.T, x *farNode) {
		w := newCarefulWrites(x)
		losers := make([]client.Future, 300)
		for i := range losers {
			rec := client.Record{Key: []byte("held"), DedupID: []string{"known", ""}[i%2]}
			losers[i] = w.p.PublishAsync(t.Context(), rec, client.IfAbsent())
		}
		deletion := w.p.PublishAsync(t.Context(), client.Record{Key: []byte("held")}, client.IfVersion(1))
		time.Sleep(longLink.Delay * 3 / 2)
		x.b.Network.Cut(NodeAddress().Addr(), netip.Addr{})
		x.Kill()
		x.b.Network.Heal()
		x.Boot()
		for i, f := range losers {
			ack, err := f.Wait(t.Context())
			_, _, conflict := client.CurrentVersion(err)
			if right := []bool{err == nil && ack.Duplicate && ack.Offset == 0, conflict}; !right[i%2] {
				t.Fatalf("record %d: %+v, %v", i, ack, err)
			}
		}
		if ack := must(deletion.Wait(t.Context()))(t); ack.Offset != 1 {
			t.Errorf("the deletion is at offset %d", ack.Offset)
		}
	})
}

// S7, R16, R17: two clients race for the same keys and ids, while the leader dies.
func TestSharedBatchesKeepTheirWinnersThroughAFailover(t *testing.T) {
	const keys = 2000
	for seed := range uint64(3) {
		Run(t, seed, func(t *testing.T, b *Bubble) {
			x, ctx := startBrokers(t, b), t.Context()
			x.create(control.PresetStream, control.LogSpec{Replicas: new(3)})
			leader, reader := x.leader(), x.Connect()
			var racers sync.WaitGroup
			var puts, ids [2][keys]client.Future
			for racer := range 2 {
				p := x.Connect().Publisher("s")
				racers.Go(func() {
					for i := range keys {
						puts[racer][i] = p.PublishAsync(ctx, client.Record{Key: fmt.Append(nil, i), Value: []byte("v")}, client.IfAbsent())
						ids[racer][i] = p.PublishAsync(ctx, client.Record{DedupID: fmt.Sprint(i)})
						time.Sleep(100 * time.Microsecond)
					}
				})
			}
			time.Sleep(100*time.Millisecond + time.Duration(seed)*700*time.Microsecond)
			leader.Kill()
			racers.Wait()
			offsets := map[uint64]bool{}
			for i := range keys {
				won, wonErr := puts[0][i].Wait(ctx)
				lost, lostErr := puts[1][i].Wait(ctx)
				if wonErr != nil {
					won, wonErr, lostErr = lost, lostErr, wonErr
				}
				if version, _, _ := client.CurrentVersion(lostErr); wonErr != nil || version != won.Version() {
					t.Fatalf("key %d: one put has got %+v and %v, and the other %v", i, won, wonErr, lostErr)
				}
				first, second := must(ids[0][i].Wait(ctx))(t), must(ids[1][i].Wait(ctx))(t)
				if first.Offset != second.Offset {
					t.Fatalf("id %d is at the offsets %d and %d", i, first.Offset, second.Offset)
				}
				offsets[won.Offset], offsets[first.Offset] = true, true
			}
			if end := must(reader.Offsets(ctx, "s"))(t)[0].Latest; len(offsets) != 2*keys || end != 2*keys {
				t.Errorf("%d records were acknowledged, and %d stored; want %d", len(offsets), end, 2*keys)
			}
		})
	}
}
