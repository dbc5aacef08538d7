// SPDX-License-Identifier: Apache-2.0

package store

import (
	"testing"

	"margay.dev/controlplane/catalog"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// An instance that loads several commits applies their rows in order of id.
func TestIndexFollowsANameThatIsTakenBeforeItsDeletionIsLoaded(t *testing.T) {
	st := newState(nil)
	stream := control.Log{ID: batch.LogID{2}, Tenant: "t", Namespace: "n", Name: "x", Preset: control.PresetStream}
	cache := stream
	cache.ID, cache.Preset = batch.LogID{1}, control.PresetCache
	st.putLog(Log{Log: stream}, &delta{})
	st.putLog(Log{Log: cache}, &delta{})
	stream.Deleted = true
	st.putLog(Log{Log: stream}, &delta{})
	all, streams := st.Select(catalog.Query{}), st.Select(catalog.Query{Class: control.PresetStream})
	if len(all) != 1 || all[0].ID != cache.ID || len(streams) != 0 {
		t.Errorf("the index has %d logs and %d streams, want only the cache", len(all), len(streams))
	}
}
