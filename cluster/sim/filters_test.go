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
	wantCounts(t, counts, "elections")
}
