// SPDX-License-Identifier: Apache-2.0

package election_test

import (
	"testing"

	"margay.dev/controlplane/election"
	"margay.dev/wire/control"
)

func TestIsolatedOnlyIfNoOtherSetCanElect(t *testing.T) {
	one, two := []string{"a"}, []string{"a", "b"}
	for name, c := range map[string]struct {
		set  *control.Replication
		want bool
	}{
		"one copy":         {nil, true},
		"a learner":        {&control.Replication{Members: one, Learner: "b"}, true},
		"two members":      {&control.Replication{Members: two}, false},
		"not yet adopted":  {&control.Replication{Members: one, Changing: true}, false},
		"a joining member": {&control.Replication{Members: one, Proposal: &control.Proposal{Members: two}}, false},
	} {
		if got := election.Isolated(control.Assignment{Leader: "a", Replication: c.set}); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
