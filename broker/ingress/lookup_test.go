// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"testing"
	"time"

	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/control"
)

func TestLogInfoHasTheKeySettings(t *testing.T) {
	for _, tc := range []struct {
		log  control.Log
		keep wire.Keep
		ttl  uint64
	}{
		{control.Log{Preset: control.PresetStream}, wire.KeepAll, 0},
		{control.Log{Preset: control.PresetCache, Keep: control.KeepAll}, wire.KeepAll, 0},
		{control.Log{Preset: control.PresetStream, Keep: control.KeepNewest}, wire.KeepNewest, 0},
		{control.Log{Preset: control.PresetCache, TTL: 30 * time.Minute}, wire.KeepNewest, 1_800_000_000},
		{control.Log{Preset: control.PresetQueue}, wire.KeepUnsettled, 0},
		{control.Log{Preset: control.PresetQueue, Keep: control.KeepAll}, wire.KeepAll, 0},
	} {
		tc.log.SetDefaults()
		got := logInfo(&router.Log{Name: "t/n/l", Info: &tc.log, Shards: []router.Shard{{}}})
		if got.Keep != tc.keep || got.DefaultTTL != tc.ttl {
			t.Errorf("%+v: keep %v, TTL %d", tc.log, got.Keep, got.DefaultTTL)
		}
	}
}
