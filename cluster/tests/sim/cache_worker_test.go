// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"slices"
	"testing"
)

func hasGroupedCache(p *plan) bool {
	return slices.ContainsFunc(p.logs, func(l logPlan) bool { return l.grouped })
}

func TestGroupsOfACacheGetEveryLiveKey(t *testing.T) {
	runSeedsOf(t, Options{}, 12, hasGroupedCache, "relocated records of caches delivered", "claims that outlast their records")
}

func TestGroupsOfACacheSurviveTheirLeaders(t *testing.T) {
	runSeedsWhere(t, 6, hasGroupedCache, "relocated records of caches delivered", "elections by replicas")
}
