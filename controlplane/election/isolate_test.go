// SPDX-License-Identifier: Apache-2.0

package election_test

import (
	"testing"

	"margay.dev/controlplane/election"
	"margay.dev/internal/brokerapi"
)

func TestIsolatedOnlyIfNoOtherSetCanElect(t *testing.T) {
	one, two := []string{"a"}, []string{"a", "b"}
	for name, c := range map[string]struct {
		set  *brokerapi.Replication
		want bool
	}{
		"one copy":         {nil, true},
		"a learner":        {&brokerapi.Replication{Members: one, Learner: "b"}, true},
		"two members":      {&brokerapi.Replication{Members: two}, false},
		"not yet adopted":  {&brokerapi.Replication{Members: one, Changing: true}, false},
		"a joining member": {&brokerapi.Replication{Members: one, Proposal: &brokerapi.Proposal{Members: two}}, false},
	} {
		if got := election.Isolated(brokerapi.Assignment{Leader: "a", Replication: c.set}); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
