// SPDX-License-Identifier: Apache-2.0

package placement_test

import (
	"bytes"
	"testing"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/internal/placement"
	"margay.dev/broker/shard"
	"margay.dev/wire/control"
)

// The subject is a reader of stored bytes: records without an origin.
func TestStraysOfFormat3AreCountedOnce(t *testing.T) {
	r, _ := hosttest.StartAt(t, control.FormatTransactions, nil, "home", "stray", "stray")
	p := hosttest.PartsOf(r)
	tracker := placement.New("log", p.Log, &p.View, p, p.Logger)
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
