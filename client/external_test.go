// SPDX-License-Identifier: Apache-2.0

package client

import (
	"testing"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

func TestSlowOriginalStatesItsAgeWithoutANewFlag(t *testing.T) {
	l := &lane{r: &route{info: &wire.LogInfo{}}}
	for fence, marker := range map[bool]uint64{false: wire.SlowOriginal, true: wire.SlowOriginalFenceCopies} {
		a := Attempt{Producer: [16]byte{1}, Sequence: 1, Transit: 5 * time.Minute, FenceCopies: fence}
		if b := a.identify(l); b.DoubtMs != 300_000 || b.attempt != 0 || b.marker != marker {
			t.Errorf("%+v became %+v", a, b)
		}
	}
}

func TestExternalWriteWaitsOnlyForCompaction(t *testing.T) {
	p, r := offline(1)
	p.cfg.external = true
	l, full, now := r.lanes[0], code.New(code.StorageFull, "full"), time.Now()
	if !l.abandons(full, now) {
		t.Error("a write to a full disk waits")
	}
	r.info.Storage, r.info.Keep = wire.StorageMemory, wire.KeepNewest
	if l.abandons(full, now) {
		t.Error("a write to a full memory cache fails before compaction could run")
	}
	if !l.abandons(full, now.Add(compactionPatience)) {
		t.Error("a write to a cache that stays full still waits")
	}
}
