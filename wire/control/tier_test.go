// SPDX-License-Identifier: Apache-2.0

package control

import (
	"slices"
	"testing"
	"time"
)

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
