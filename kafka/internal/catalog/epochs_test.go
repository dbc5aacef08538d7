// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"testing"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/kafka/internal/epoch"
	"margay.dev/router"
	"margay.dev/wire/control"
)

// memberBroker is a broker of a cluster, as far as the scale of epochs needs one.
type memberBroker struct{ Source }

func (memberBroker) Standalone() bool      { return false }
func (memberBroker) Unreachable() []string { return nil }

func TestCommittedEpochAboveTheLeadersIsDropped(t *testing.T) {
	s := New(brokerapi.Node{ID: "b1", KafkaAddress: "b1:9092"}, memberBroker{})
	orders := Topic{Log: &control.Log{CreatedAt: time.Now()}, Routes: []router.Shard{{Generation: 3}}}
	current := s.LeaderEpoch(orders, 0)
	for committed, want := range map[int32]int32{0: 0, 7: 7, current + 1: epoch.None} {
		if got := s.CommittedEpoch(orders, 0, committed); current < epoch.Min || got != want {
			t.Errorf("in epoch %d, a commit in %d is reported in %d, want %d", current, committed, got, want)
		}
	}
}
