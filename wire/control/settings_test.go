// SPDX-License-Identifier: Apache-2.0

package control

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestDefaultsOfNewLogs(t *testing.T) {
	const day, xxh64, murmur2 = 24 * time.Hour, "", PartitionerMurmur2
	for _, c := range []struct {
		preset      string
		spec        LogSpec
		partitioner string
		tombstones  time.Duration
	}{
		{PresetStream, LogSpec{}, murmur2, 0},
		{PresetQueue, LogSpec{}, murmur2, 0},
		{PresetCache, LogSpec{}, xxh64, day},
		{PresetStream, LogSpec{Keep: new(KeepNewest)}, xxh64, day},
		{PresetStream, LogSpec{Partitioner: new(PartitionerXXH64)}, xxh64, 0},
		{PresetCache, LogSpec{Storage: new(StorageMemory)}, xxh64, 0},
		{PresetCache, LogSpec{TombstoneRetention: new(Duration(0))}, xxh64, 0},
	} {
		c.spec.Name = "new"
		l, problems := c.spec.Log(c.preset, "a", "b")
		if len(problems) > 0 || l.Partitioner != c.partitioner || l.TombstoneRetention != c.tombstones {
			t.Errorf("got %+v, %v; want the partitioner %q and tombstones for %v", l, problems, c.partitioner, c.tombstones)
		}
	}
}

func TestStoredLogKeepsItsPartitioner(t *testing.T) {
	l := Log{Name: "old", Shards: 4}
	l.SetDefaults()
	patch := LogPatch{Keep: new(KeepNewest)}
	if problems := patch.Apply(&l); len(problems) > 0 || l.Partitioner != "" || l.TombstoneRetention != 24*time.Hour {
		t.Errorf("got %+v, %v; want no partitioner, and tombstones for a day", l, problems)
	}
}

func TestGrowthIsRefusedWithItsReason(t *testing.T) {
	grow := LogPatch{Shards: new(8), MoveKeys: true}
	for _, tc := range []struct {
		preset string
		spec   LogSpec
		patch  LogPatch
		want   string
	}{
		{PresetCache, LogSpec{}, grow, "caches.md#more-shards"},
		{PresetCache, LogSpec{}, LogPatch{Shards: new(8)}, "caches.md#more-shards"},
		{PresetStream, LogSpec{Keep: new(KeepNewest)}, grow, "two values"},
		{PresetQueue, LogSpec{}, LogPatch{Shards: new(8)}, LossOfGrowth},
		{PresetQueue, LogSpec{}, LogPatch{Shards: new(MaxShards + 1)}, "between 1 and 1024"},
		{PresetQueue, LogSpec{Shards: new(9)}, grow, "cannot be removed"},
		{PresetQueue, LogSpec{Keep: new(KeepAll)}, LogPatch{Shards: new(8), MoveKeys: true, Keep: new(KeepUnsettled)}, "with added shards"},
		{PresetStream, LogSpec{}, LogPatch{Shards: new(8)}, "named producer"},
		{PresetStream, LogSpec{Storage: new(StorageMemory)}, grow, "in memory"},
		{PresetStream, LogSpec{}, LogPatch{Shards: new(MaxShards + 1), MoveKeys: true}, "between 1 and 1024"},
		{PresetStream, LogSpec{}, LogPatch{Shards: new(8), MoveKeys: true, Keep: new(KeepNewest)}, "with added shards"},
		{PresetStream, LogSpec{}, LogPatch{Partitioner: new(PartitionerXXH64)}, "one shard gets more"},
		{PresetStream, LogSpec{Shards: new(2)}, LogPatch{Shards: new(8), MoveKeys: true, Partitioner: new(PartitionerXXH64)}, "one shard gets more"},
	} {
		tc.spec.Name = "x"
		l, _ := tc.spec.Log(tc.preset, "t", "n")
		if ps := tc.patch.Apply(&l); len(ps) != 1 || !strings.Contains(ps[0].Message, tc.want) {
			t.Errorf("%s %+v: %v, want %q", tc.preset, tc.patch, ps, tc.want)
		}
	}
}

func TestAQueueGrowsOnlyWithConsent(t *testing.T) {
	l, _ := (&LogSpec{Name: "x"}).Log(PresetQueue, "t", "n")
	if !strings.Contains(l.CannotGrow(), "margay queue update") {
		t.Errorf("a request that cannot consent gets %q", l.CannotGrow())
	}
	if ps := (&LogPatch{Shards: new(4), MoveKeys: true}).Apply(&l); len(ps) > 0 || l.Shards != 4 || l.FirstShards != 1 {
		t.Errorf("%d shards, first %d, %v", l.Shards, l.FirstShards, ps)
	}
	// A tag cannot refer to the constant.
	field, _ := reflect.TypeFor[LogPatch]().FieldByName("MoveKeys")
	if _, losses, _ := strings.Cut(LossOfGrowth, ", so "); !strings.HasSuffix(field.Tag.Get("doc"), losses) {
		t.Errorf("the API describes the consent as %q", field.Tag.Get("doc"))
	}
}

func TestGrownStreamEqualsEveryCountThatItHad(t *testing.T) {
	created := func(shards int) *Log {
		l, _ := (&StreamSpec{Name: "x", Shards: &shards}).Log("t", "n")
		return &l
	}
	l := created(2)
	for _, n := range []int{4, 7} {
		if ps := (&LogPatch{Shards: &n, MoveKeys: true}).Apply(l); len(ps) > 0 || l.Shards != n || l.FirstShards != 2 {
			t.Fatalf("grow to %d: %d shards, first %d, %v", n, l.Shards, l.FirstShards, ps)
		}
	}
	for n, equal := range map[int]bool{1: false, 2: true, 3: true, 7: true, 8: false} {
		if differ := SettingsDiffer(l, created(n)); (len(differ) == 0) != equal {
			t.Errorf("%d shards: %v", n, differ)
		}
	}
	if ps := (&LogPatch{Keep: new(KeepUnsettled)}).Apply(l); len(ps) != 1 {
		t.Errorf("a grown stream became a queue: %v", ps)
	}

	l = created(1)
	if ps := (&LogPatch{Shards: new(3), MoveKeys: true, Partitioner: new(PartitionerXXH64)}).Apply(l); len(ps) > 0 || l.Partitioner != "" {
		t.Fatalf("partitioner %q, %v", l.Partitioner, ps)
	}
	if differ := SettingsDiffer(l, created(1)); len(differ) > 0 {
		t.Errorf("the request that created the stream differs: %v", differ)
	}
}

func wantOneProblem(t *testing.T, problems []Problem, path string) {
	t.Helper()
	if !slices.ContainsFunc(problems, func(p Problem) bool { return p.Path == path }) {
		t.Errorf("got %v, want a problem with %s", problems, path)
	}
}

func TestOnlyAStreamOnDiskThatKeepsAllCanBeTiered(t *testing.T) {
	yes := new(true)
	for _, c := range []struct {
		preset string
		spec   LogSpec
		path   string
	}{
		{PresetCache, LogSpec{Tiered: yes}, "tiered"},
		{PresetQueue, LogSpec{Tiered: yes, Keep: new(KeepAll)}, "tiered"},
		{PresetStream, LogSpec{Tiered: yes, Keep: new(KeepNewest)}, "keep"},
		{PresetStream, LogSpec{Tiered: yes, Storage: new(StorageMemory)}, "storage"},
		{PresetStream, LogSpec{Tiered: yes, OnFull: new(OnFullDropOldest)}, "on_full"},
		{PresetStream, LogSpec{Tiered: yes, LocalMaxAge: new(Duration(-1))}, "local_max_age"},
		{PresetStream, LogSpec{Tiered: yes, LocalMaxBytes: new(int64(MinMaxBytes - 1))}, "local_max_bytes"},
		{PresetStream, LogSpec{LocalMaxAge: new(Duration(time.Hour))}, "local_max_age"},
		{PresetStream, LogSpec{LocalMaxBytes: new(int64(MinMaxBytes))}, "local_max_bytes"},
	} {
		c.spec.Name = "x"
		_, problems := c.spec.Log(c.preset, "a", "b")
		wantOneProblem(t, problems, c.path)
	}
}

func TestTieringIsPermanentAndDefaultsItsAgeOnce(t *testing.T) {
	l, _ := (&LogSpec{Name: "x"}).Log(PresetStream, "a", "b")
	apply := func(p LogPatch) {
		t.Helper()
		if problems := p.Apply(&l); len(problems) > 0 {
			t.Fatal(problems)
		}
	}
	apply(LogPatch{Tiered: new(true), LocalMaxBytes: new(int64(8 << 20))})
	if l.LocalMaxAge != DefaultLocalMaxAge || l.SegmentSize() != 2<<20 {
		t.Errorf("the local age is %v, and a segment has %d bytes", l.LocalMaxAge, l.SegmentSize())
	}
	apply(LogPatch{LocalMaxAge: new(Duration(0))})
	apply(LogPatch{Tiered: new(true)})
	if l.LocalMaxAge != 0 {
		t.Errorf("repeating tiered set the local age to %v", l.LocalMaxAge)
	}
	for path, p := range map[string]LogPatch{
		"tiered": {Tiered: new(false)}, "keep": {Keep: new(KeepUnsettled)}, "on_full": {OnFull: new(OnFullDropOldest)},
	} {
		changed := l
		wantOneProblem(t, p.Apply(&changed), path)
	}
}
