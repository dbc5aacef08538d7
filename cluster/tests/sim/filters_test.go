// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"slices"
	"testing"
)

func TestFilteredGroupsSurviveTheirLeaders(t *testing.T) {
	counts := runSeedsWhere(t, 25, func(p *plan) bool {
		return slices.ContainsFunc(p.logs, func(l logPlan) bool {
			return slices.ContainsFunc(l.groups, func(g groupPlan) bool { return g.settings.Filter != nil })
		})
	})
	wantCounts(t, counts, "elections by replicas")
}

// In this seed, the operator cancels messages that a paused group has yet to compare with its filter.
func TestCancelInAPausedFilteredGroupEnds(t *testing.T) {
	if r := Run(2582, Options{}); len(r.Violations) > 0 {
		t.Error(r.Violations)
	}
}
