// SPDX-License-Identifier: Apache-2.0

package shardjobs_test

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/internal/shards/shardjobs"
	"margay.dev/broker/shard"
	"margay.dev/storage/vfs/memfs"
)

// The subject is a reader of stored bytes. Release 0.13 has written the keys home, stray and stray at format
// version 3, without their origins.
func TestStraysOfFormat3AreCountedOnce(t *testing.T) {
	l := hosttest.Log(nil)
	r := hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), hosttest.NewPlane(l))
	r.Shard(l.ID, 0)
	r.Install(l.ID, "testdata/format3_strays.hex")
	r = hosttest.Start(t, r.FS, r.Plane)
	r.Shard(l.ID, 0)
	p := hosttest.PartsOf(r)
	tracker := shardjobs.NewPlacementTracker("log", p.Log, &p.View, p, p.Logger)
	home := func(key []byte) uint32 { return uint32(bytes.Count(key, []byte("stray"))) }
	for range 2 {
		if found, err := tracker.Strays(t.Context(), home); err != nil || found != (shard.Strays{Unknown: 2}) {
			t.Errorf("got %+v (%v), want two records of unknown origin", found, err)
		}
	}
	tracker.NoteSurvey(shard.PlacementScattered)
	if len(p.Posted) != 1 || p.Posted[0].(shard.ChangePlacement).Step != shard.PlaceFoundScattered {
		t.Errorf("a survey that found scattered keys posted %+v", p.Posted)
	}
}
