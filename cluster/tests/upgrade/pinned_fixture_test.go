// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"path/filepath"
	"testing"

	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

// This file covers the fixtures "pinned-*": clusters that max_format has kept below the newest format version,
// and clusters that were stopped in the middle of a change. At version 1, the control plane appoints the leaders.

const lostMember = "pinned-1-lost"

func TestReleasedPinnedClusterOpens(t *testing.T) {
	t.Parallel()
	for _, fixture := range fixturesOf(t, "pinned-*") {
		kind := filepath.Base(fixture)
		t.Run(fixtureName(fixture)+"/"+kind, func(t *testing.T) {
			t.Parallel()
			want := loadHeld(t, fixture)
			c := startClusterFixture(t, fixture, want)
			for _, log := range want.logs() {
				c.Await(log, func(s control.ShardDocument) bool { return local.Online(s) && len(s.Replicas) == 3 })
			}
			copiesHold(t, c, want, false)
			clusterLasts(t, c, c.Brokers()...) // so that every converted shard loses its leader
			if kind != lostMember {
				noCopyWasLost(t, c.Context())
			}
		})
	}
}
