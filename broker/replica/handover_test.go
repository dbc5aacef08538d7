// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"strings"
	"testing"

	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
)

// The members are a, b and c, and only b can use the store. The leader a hands over to b, unless the
// control plane would at once take the lead from b again.
func TestLeaderWithoutTheStoreSkipsAMemberThatIsAboutToLeave(t *testing.T) {
	for name, c := range map[string]struct {
		moveTo, learner string
		stopping        bool
		want            string
	}{
		"no move":                       {want: "b"},
		"the move keeps b":              {moveTo: "ab", want: "b"},
		"b is surplus":                  {moveTo: "ac"},
		"b is surplus while d copies":   {moveTo: "ad", learner: "d"},
		"its replacement is copying":    {moveTo: "acd", learner: "d", want: "b"},
		"no replacement is copying":     {moveTo: "acd"},
		"the leader must go regardless": {moveTo: "ac", stopping: true, want: "b"},
	} {
		t.Run(name, func(t *testing.T) {
			a := elected("a", 1, 0, "abc")
			a.Replication.Learner = c.learner
			if c.moveTo != "" {
				a.Replication.Move = &brokerapi.Move{To: strings.Split(c.moveTo, "")}
			}
			e := newElector(t, a)
			e.adopt("b", "c")
			e.brokers["a"] = replica.Broker{LacksStore: true, LostStore: true, Leaving: c.stopping}
			e.brokers["c"] = replica.Broker{LacksStore: true}
			if got := e.Successor(e); got != c.want {
				t.Errorf("the successor is %q, want %q", got, c.want)
			}
		})
	}
}
