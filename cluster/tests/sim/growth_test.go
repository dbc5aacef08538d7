// SPDX-License-Identifier: Apache-2.0

package sim

import "testing"

func TestGrowingQueueKeepsItsGroupsAndJobs(t *testing.T) {
	runSeedsOf(t, Options{Growth: true}, queueSeeds(30, 1000), anyPlan,
		"repeated commands", "repeated seeks", "adopted deletions", "failed adoptions", "growths during an adoption", "lost responses")
}

func TestGrowingQueueSurvivesItsLeaders(t *testing.T) {
	runSeedsOf(t, Options{Growth: true, Cluster: true}, queueSeeds(4, 300), anyPlan, "repeated commands", "elections by replicas")
}
