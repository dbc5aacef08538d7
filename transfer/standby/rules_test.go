// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/shardcopy"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestOnlyAShardWithNothingLeftTakesTheLinksTime(t *testing.T) {
	for target, want := range map[int64]int64{10: 10, 20: 30} {
		var p progress
		p.reach(point{asOf: target})
		p.endRound(20)
		p.interrupt(30)
		p.interrupt(40)
		if p.complete.asOf != want {
			t.Errorf("the target of round %d, reached in round 20, is as of %d; want %d", target, p.complete.asOf, want)
		}
	}
}

func TestPointWaitsForItsObjects(t *testing.T) {
	var p progress
	want := func(asOf int64) {
		t.Helper()
		if p.complete.asOf != asOf {
			t.Fatalf("complete as of %d, want %d", p.complete.asOf, asOf)
		}
	}
	a, b := tier.Name{From: 0, To: 5}, tier.Name{From: 5, To: 9}
	p.lack(b)
	p.lack(a)
	p.reach(point{asOf: 1}) // both segments are still files
	p.reach(point{asOf: 2, localStart: 5})
	p.reach(point{asOf: 3, localStart: 9})
	p.reach(point{asOf: 4, localStart: 9})
	p.endRound(4)
	p.interrupt(5)
	want(1)
	p.fetched(a)
	want(2)
	p.gone(b)
	p.advance()
	want(2)
	p.reach(point{asOf: 6, start: 9, localStart: 9})
	want(6)
}

func TestSegmentStaysUntilItsObjectHasArrived(t *testing.T) {
	f := newFollower(&Dir{root: root{memfs.New(nil), "/b"}}, Options{})
	s := &shard{link: &link{}}
	s.writer = shardcopy.NewWriter(nil, "", s.ref, shardcopy.Range{Needed: 20, Tail: 20, Size: 1, Length: 25}, []uint64{0, 10, 20})
	late := tier.Name{From: 10, To: 20}
	s.lack(late)
	for _, want := range []uint64{10, 20} {
		must(t, f.store(s, &wire.CopyEvent{Kind: wire.FeedReached, Value: 20}))
		if first := s.writer.Range().First; first != want {
			t.Errorf("the files begin at %d, want %d", first, want)
		}
		s.fetched(late)
	}
}

func TestOldCopyStaysUntilTheNewOneIsWhole(t *testing.T) {
	var p progress
	p.wrote(shardcopy.Range{Length: 5})
	p.wrote(shardcopy.Range{First: 20, Needed: 10, Length: 25})
	if p.complete.files.Length != 5 {
		t.Fatalf("complete: %+v", p.complete)
	}
	p.wrote(shardcopy.Range{First: 20, Needed: 20, Length: 30})
	if p.complete.files.Length != 30 {
		t.Fatalf("complete: %+v", p.complete)
	}
}

func TestOnlyALaterCatalogIsFollowed(t *testing.T) {
	log := func(id byte, version uint64) control.Log { return control.Log{ID: batch.LogID{id}, Version: version} }
	at := func(version, restored uint64, key string, logs ...control.Log) *catalog {
		return &catalog{
			Head:   control.CatalogHead{Cluster: "c", Version: version, RestoredVersion: restored},
			Export: control.CatalogExport{Rows: []control.CatalogRow{{Kind: "api_key", Key: key}}}, logs: logs,
		}
	}
	held, deleted := at(10, 0, "k", log(1, 5)), at(11, 0, "k")
	deleted.history.Deleted = []batch.LogID{{1}}
	for _, next := range []*catalog{held, deleted, at(12, 0, "k", log(1, 11), log(2, 12))} {
		if reason := held.divergence(next); reason != "" {
			t.Errorf("version %d: %s", next.Head.Version, reason)
		}
	}
	for name, next := range map[string]*catalog{
		"older": at(9, 0, "k"), "restored": at(99, 98, "k"), "empty namesake": at(11, 0, "other"),
		"unknown old log": at(11, 0, "k", log(1, 5), log(2, 7)), "older settings": at(11, 0, "k", log(1, 4)),
	} {
		if held.divergence(next) == "" {
			t.Errorf("%s: followed", name)
		}
	}
}

func TestOnlyAMarkedLogCountsAsDeleted(t *testing.T) {
	id := batch.LogID{1}
	at := func(version uint64, history control.CatalogHistory, logs ...control.Log) *catalog {
		rows := []control.CatalogRow{{Kind: "api_key", Key: "k"}}
		return &catalog{Head: control.CatalogHead{Cluster: "c", Version: version}, Export: control.CatalogExport{Rows: rows}, logs: logs, history: history}
	}
	held := at(10, control.CatalogHistory{}, control.Log{ID: id})
	for name, c := range map[string]struct {
		history          control.CatalogHistory
		followed, marked bool
	}{
		"marked":             {control.CatalogHistory{Deleted: []batch.LogID{id}}, true, true},
		"another log's mark": {control.CatalogHistory{Deleted: []batch.LogID{{2}}}, false, false},
		"marked in a fork":   {control.CatalogHistory{Forked: true, Deleted: []batch.LogID{id}}, false, true},
	} {
		next := at(11, c.history)
		reason, dropped := held.divergence(next), held.dropped(next, time.Time{})
		if (reason == "") != c.followed || len(dropped) != 1 || dropped[0].Marked != c.marked {
			t.Errorf("%s: the reason is %q, and the logs are %+v", name, reason, dropped)
		}
	}
}

func TestOnlyAMarkedLogIsErased(t *testing.T) {
	for _, marked := range []bool{false, true} {
		r, ref := root{memfs.New(nil), "/b"}, control.ShardRef{Log: batch.LogID{1}}
		must(t, errors.Join(r.create(), r.makeDir(r.shard(ref)), vfs.WriteFile(r.fsys, r.shard(ref)+"/file", nil)))
		deleted := &catalog{Deleted: []DeletedLog{{ID: ref.Log, Marked: marked}}}
		f := newFollower(&Dir{root: r, ledger: &ledger{}, catalog: deleted}, Options{})
		f.shards[ref] = &shard{ref: ref}
		must(t, f.purge())
		if disk.Exists(r.fsys, r.shard(ref)) || disk.Exists(r.fsys, r.path("lost")) == marked {
			t.Errorf("marked %v: the files are in the wrong place", marked)
		}
	}
}

func TestOnlyATrimIsFollowedAhead(t *testing.T) {
	for name, c := range map[string]struct {
		offer       wire.CopyOffer
		keyed, want bool
	}{
		"trim":               {wire.CopyOffer{StartOffset: 9, Earliest: 9, LastLoss: 3}, false, true},
		"cache":              {wire.CopyOffer{StartOffset: 9, Earliest: 9}, true, false},
		"relocated messages": {wire.CopyOffer{StartOffset: 9, Earliest: 8}, false, false},
		"forced promotion":   {wire.CopyOffer{StartOffset: 9, Earliest: 9, LastLoss: 4}, false, false},
	} {
		if got := startDeletesAll(&c.offer, c.keyed, 3); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestFullStandbyIgnoresTheTrimOfAnotherHistory(t *testing.T) {
	for kind, want := range map[wire.FeedKind]uint64{wire.FeedRestart: 7, wire.FeedDiverged: 0, wire.FeedEnded: 0} {
		f := newFollower(&Dir{root: root{memfs.New(nil), "/b"}}, Options{})
		s, err := f.loadShard(record{})
		must(t, err)
		s.offer = wire.CopyOffer{Start: 7}
		f.space.starved[s] = true
		must(t, f.store(s, &wire.CopyEvent{Kind: kind}))
		if s.complete.start != want {
			t.Errorf("after an event of kind %d, the start is %d, want %d", kind, s.complete.start, want)
		}
	}
}

func TestLedgerToleratesOnlyATornLastLine(t *testing.T) {
	r := record{Log: batch.LogID{1}, AsOf: 1, Link: 7}
	first := entry{Links: map[uint64]int64{7: 2}, Shards: []record{r}}.line()
	second := entry{Links: map[uint64]int64{7: 3}}.line()
	for n := range len(second) + 1 {
		want := int64(2)
		if n >= len(second)-1 {
			want = 3
		}
		l, err := parseLedger(slices.Concat(first, second[:n]))
		if err != nil || l.shards[r.ref()].AsOf != want {
			t.Fatalf("with %d bytes of the last line: %+v, %v", n, l, err)
		}
	}
	for _, text := range [][]byte{nil, first[:20], slices.Concat(first, bytes.ToUpper(second), second)} {
		if l, err := parseLedger(text); err != nil || !errors.Is(l.damage, shardcopy.ErrDamaged) || l.shards[r.ref()].AsOf != 0 {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestOnlyALateShardsProgressExtendsACatchUp(t *testing.T) {
	began := time.UnixMicro(100)
	late, current := control.ShardRef{Shard: 0}, control.ShardRef{Shard: 1}
	for busy, want := range map[control.ShardRef]error{late: nil, current: code.Unavailable} {
		l := &ledger{CatalogAsOf: 200, shards: map[control.ShardRef]record{late: {AsOf: 50}, current: {AsOf: 200}}}
		f := newFollower(&Dir{root: root{disk.OS(), t.TempDir()}, ledger: l, catalog: &catalog{logs: []control.Log{{Shards: 2}}}}, Options{})
		must(t, f.listShards(0))
		f.shards[busy].writer = shardcopy.NewWriter(f.root.fsys, "", busy, shardcopy.Range{Length: 7}, nil)
		f.objectBytes.Add(7)
		g := &goal{asOf: began, progressed: began, patience: time.Minute}
		if done, err := g.reached(f, began.Add(time.Hour)); done || !errors.Is(err, want) {
			t.Errorf("with traffic in shard %d: got %v and %v, want %v", busy.Shard, done, err, want)
		}
	}
}
