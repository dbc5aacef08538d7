// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"slices"
	"testing"
)

func hasCalls(p *plan) bool {
	return slices.ContainsFunc(p.logs, func(l logPlan) bool { return l.calls })
}

func TestCallsSurviveTheirLeaders(t *testing.T) {
	counts := runSeedsWhere(t, 20, hasCalls)
	wantCounts(t, counts, "elections by replicas", "outcomes replied", "outcomes rejected", "outcomes expired")
}

func TestCallsSurviveRestarts(t *testing.T) {
	counts := runSeedsOf(t, Options{}, 20, hasCalls)
	wantCounts(t, counts, "outcomes replied", "outcomes acked", "outcomes rejected", "outcomes failed", "outcomes expired")
}
