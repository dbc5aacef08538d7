// SPDX-License-Identifier: Apache-2.0

package metadata

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/internal/brokerapi"
	"margay.dev/kafka/internal/catalog"
)

// twoBrokers is the view of b1 while b2 does not respond.
type twoBrokers struct{ catalog.Source }

func (twoBrokers) Unreachable() []string { return []string{"b2"} }

func TestUnreachableBrokerStaysListedUntilItIsAbsent(t *testing.T) {
	known := catalog.New(brokerapi.Node{ID: "b1", KafkaAddress: "b1:9092"}, twoBrokers{})
	known.Follow(&brokerapi.Change{Nodes: []brokerapi.Node{{ID: "b2", KafkaAddress: "b2:9092"}}})
	for name, c := range map[string]struct {
		absent func() []string
		want   int
	}{
		"paused": {func() []string { return nil }, 2},
		"absent": {func() []string { return []string{"b2"} }, 1},
	} {
		h := &Handler{Catalog: known, Absent: c.absent}
		listed := h.DescribeCluster(t.Context(), &kmsg.DescribeClusterRequest{}).(*kmsg.DescribeClusterResponse).Brokers
		if len(listed) != c.want {
			t.Errorf("%s: the brokers are %+v", name, listed)
		}
	}
}

func TestReplicasBeginWithThePreferredLeader(t *testing.T) {
	set := &brokerapi.Replication{Members: []string{"a", "b", "c"}}
	for leader, want := range map[string][]string{"": {"a", "b", "c"}, "c": {"c", "a", "b"}, "d": {"d", "a", "b", "c"}} {
		if got := replicasOf(set, leader); !slices.Equal(got, want) {
			t.Errorf("with the leader %q: got %v, want %v", leader, got, want)
		}
	}
}
