// SPDX-License-Identifier: Apache-2.0

package sim

import "testing"

func TestImportSurvivesRestarts(t *testing.T) {
	counts := runSeedsOf(t, Options{Import: true}, 12, anyPlan)
	wantCounts(t, counts, "skips", "other ends", "reads from a gap", "remote reads")
}

func TestImportSurvivesItsLeaders(t *testing.T) {
	counts := runSeedsOf(t, Options{Import: true, Cluster: true}, 10, anyPlan)
	wantCounts(t, counts, "skips", "other ends", "reads from a gap", "remote reads", "elections by replicas")
}
