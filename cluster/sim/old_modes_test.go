// SPDX-License-Identifier: Apache-2.0

package sim

import "testing"

// `margay sim` cannot repeat the seeds of these tests. Run the test itself instead.

// After the rise, the shards read what they have stored in the older forms.
func TestEntriesOfFormat3AreReadAfterARise(t *testing.T) {
	runSeedsOf(t, Options{oldFormat: true}, queueSeeds(12, 2000), anyPlan)
}

func TestReplicatedEntriesOfFormat3AreReadAfterARise(t *testing.T) {
	runSeedsOf(t, Options{Cluster: true, oldFormat: true}, queueSeeds(8, 2000), anyPlan)
}

func TestQueueFollowsItsModelWithWorkersOfEarlierReleases(t *testing.T) {
	runSeedsOf(t, Options{Queue: true, oldWorkers: true}, queueSeeds(15, 1000), anyPlan)
}
