// SPDX-License-Identifier: Apache-2.0

package control_test

import (
	"testing"
	"time"

	"margay.dev/wire/control"
)

func TestDefaultsOfNewLogs(t *testing.T) {
	const day, xxh64, murmur2 = 24 * time.Hour, "", control.PartitionerMurmur2
	for _, c := range []struct {
		preset      string
		spec        control.LogSpec
		partitioner string
		tombstones  time.Duration
	}{
		{control.PresetStream, control.LogSpec{}, murmur2, 0},
		{control.PresetQueue, control.LogSpec{}, murmur2, 0},
		{control.PresetCache, control.LogSpec{}, xxh64, day},
		{control.PresetStream, control.LogSpec{Keep: new(control.KeepNewest)}, xxh64, day},
		{control.PresetStream, control.LogSpec{Partitioner: new(control.PartitionerXXH64)}, xxh64, 0},
		{control.PresetCache, control.LogSpec{Storage: new(control.StorageMemory)}, xxh64, 0},
		{control.PresetCache, control.LogSpec{TombstoneRetention: new(control.Duration(0))}, xxh64, 0},
	} {
		c.spec.Name = "new"
		l, problems := c.spec.Log(c.preset, "a", "b")
		if len(problems) > 0 || l.Partitioner != c.partitioner || l.TombstoneRetention != c.tombstones {
			t.Errorf("got %+v, %v; want the partitioner %q and tombstones for %v", l, problems, c.partitioner, c.tombstones)
		}
	}
}

func TestStoredLogKeepsItsPartitioner(t *testing.T) {
	l := control.Log{Name: "old", Shards: 4}
	l.SetDefaults()
	patch := control.LogPatch{Keep: new(control.KeepNewest)}
	if problems := patch.Apply(&l); len(problems) > 0 || l.Partitioner != "" || l.TombstoneRetention != 24*time.Hour {
		t.Errorf("got %+v, %v; want no partitioner, and tombstones for a day", l, problems)
	}
}
