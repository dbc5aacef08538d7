// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"slices"
	"testing"
	"time"
)

func TestLeaderAppliesSettingsWithoutResigning(t *testing.T) {
	x := newTrio(t, nil)
	s := x.shard(x.a)
	x.want(x.acked(x.publish(x.a)), "the publish was not acknowledged")
	x.catalog.Logs = slices.Clone(x.catalog.Logs)
	x.catalog.Logs[0].MaxAge = time.Second
	x.catalog.Logs[0].Version++
	x.catalog.Version++
	x.run(3 * time.Second)
	x.want(x.shard(x.a) == s, "the shard was reopened")
	x.want(s.View().Start.Offset == 1, "max_age was not applied: %+v", s.View())
}
