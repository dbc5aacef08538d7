// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"slices"
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// newEntries counts the entries from a sequence on that only format version 4 has, by type. It also counts
// their older forms.
func (l *log) newEntries(from int) (types map[batch.EntryType]int, disguised int) {
	l.t.Helper()
	types = map[batch.EntryType]int{}
	for _, b := range l.batches[from:] {
		entries, err := b.Entries()
		if err != nil {
			l.t.Fatal(err)
		}
		starts := 0
		for _, e := range entries {
			p, isProducer := e.(batch.Producer)
			switch {
			case e.Type() > batch.TypeStaged:
				types[e.Type()]++
			case e.Type() == batch.TypeLogStart:
				starts++
			case isProducer && (p.ID == 0xffffffff_6b657973 || len(p.Window) == 0 && p.LastSequence != 0):
				disguised++
			}
		}
		disguised += max(starts-1, 0)
	}
	return types, disguised
}

func TestEntriesFollowTheFormatVersion(t *testing.T) {
	version := shard.FormatFields - 1
	l := cache(t, small, func(c *shard.Config) {
		c.TombstoneRetention = time.Hour
		*c = shard.AtFormat(&version, *c)
	})
	work := func(epoch uint16) {
		l.publishEpoch(7, epoch, 0)
		l.step(shard.RaisePlacement{Level: shard.Placement(epoch)})
		l.fill()
		l.relocateAll()
		want := l.core.View()
		eachRecovery(l, func() {
			got := l.core.View()
			if got.Horizon != want.Horizon || got.Horizon == got.Start.Offset || got.Start != want.Start || got.Placement != want.Placement {
				t.Fatalf("at version %d, recovered %+v, want %+v", version, got, want)
			}
			wantCode(t, l.publishEpoch(7, epoch-1, 1).Err, code.TakenOver)
		})
		l.know()
	}
	work(1)
	if types, disguised := l.newEntries(0); len(types) > 0 || disguised == 0 {
		t.Errorf("below version 4, the log has the new entries %v and %d older forms", types, disguised)
	}
	version = shard.FormatFields
	from := len(l.batches)
	work(2)
	if types, disguised := l.newEntries(from); len(types) != 3 || disguised > 0 {
		t.Errorf("at version 4, the log has the new entries %v and %d older forms", types, disguised)
	}
}

func TestSearchAttributesOnlyWhatTheLogStates(t *testing.T) {
	for _, version := range []shard.Format{shard.FormatFields - 1, shard.FormatNewest} {
		l := newLog(t, shard.AtFormat(&version, shard.Config{}))
		l.publishEpoch(7, 1, 0)
		l.core.Roll(l.now, 0, &l.eff)
		l.publishEpoch(7, 1, 1)
		l.step(&shard.Publish{Batch: build(t, 0, 0, batch.Record{Key: []byte("k"), Timestamp: 1000}, batch.Record{Key: []byte("at home")})})
		l.flush()
		var search shard.StraySearch
		for _, b := range l.batches {
			if err := search.Add(b, func(key []byte) bool { return slices.Equal(key, []byte("k")) }); err != nil {
				t.Fatal(err)
			}
		}
		want := shard.Strays{Kafka: 2, Unknown: 1}
		if version >= shard.FormatFields { // the last batch states that it is native
			want.Unknown = 0
		}
		if search.Found != want {
			t.Errorf("at version %d, found %+v, want %+v", version, search.Found, want)
		}
	}
}
