// SPDX-License-Identifier: Apache-2.0

package sim

import "testing"

// `margay sim` cannot repeat the seeds of this test. Run the test itself instead.
func TestAppointedLeadersAndTheSwitchToElections(t *testing.T) {
	startsAppointed := func(p *plan) bool { return p.switchAt > 0 }
	runSeedsOf(t, Options{Cluster: true, appointed: true}, queueSeeds(12, 2000), startsAppointed, "elections", "switches")
}
