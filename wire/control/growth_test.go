// SPDX-License-Identifier: Apache-2.0

package control

import (
	"strings"
	"testing"
)

func TestOnlyStreamsOnDiskGrow(t *testing.T) {
	grow := LogPatch{Shards: new(8), MoveKeys: true}
	for _, tc := range []struct {
		preset string
		spec   LogSpec
		patch  LogPatch
		want   string
	}{
		{PresetCache, LogSpec{}, grow, "two values"},
		{PresetStream, LogSpec{Keep: new(KeepNewest)}, grow, "two values"},
		{PresetQueue, LogSpec{}, grow, "lose their order"},
		{PresetStream, LogSpec{Storage: new(StorageMemory)}, grow, "in memory"},
		{PresetStream, LogSpec{}, LogPatch{Shards: new(MaxShards + 1), MoveKeys: true}, "between 1 and 1024"},
		{PresetStream, LogSpec{}, LogPatch{Shards: new(8), MoveKeys: true, Keep: new(KeepNewest)}, "two values"},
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
