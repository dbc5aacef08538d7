// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"fmt"

	"margay.dev/wire/control"
)

// warningLeaderRack is the [control.StatusWarning.Name] for a leader rack that has no brokers.
const warningLeaderRack = "leader_rack"

// leaderRackWarnings returns a warning for each leader rack without brokers, which is probably a typo.
func (s *clusterState) leaderRackWarnings() (warnings []control.StatusWarning) {
	used := map[string]bool{}
	for _, n := range s.Nodes {
		used[n.Rack] = used[n.Rack] || !n.Draining
	}
	for _, rack := range s.leaderRacks.Racks() {
		if !used[rack] {
			reason := fmt.Sprintf("no broker in rack %q accepts shards, so its logs are led from other racks: "+
				"add a broker with that --rack, or correct --leader-rack (cluster.leader_rack on joined nodes)", rack)
			warnings = append(warnings, control.StatusWarning{Name: warningLeaderRack, Reason: reason})
		}
	}
	return warnings
}
