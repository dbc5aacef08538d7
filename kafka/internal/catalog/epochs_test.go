// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"testing"
	"time"

	"margay.dev/kafka/internal/epoch"
	"margay.dev/router"
	"margay.dev/wire/control"
)

// memberBroker is a broker of a cluster, as far as the scale of epochs needs one.
type memberBroker struct {
	Source
	Historian
}

func (memberBroker) Standalone() bool      { return false }
func (memberBroker) Unreachable() []string { return nil }

func TestEpochsWaitForTheirFormatVersion(t *testing.T) {
	s := New(control.Node{ID: "b1", KafkaAddress: "b1:9092"}, memberBroker{}, memberBroker{})
	orders := Topic{Log: &control.Log{CreatedAt: time.Now()}, Routes: []router.Shard{{Generation: 3}}}
	current := s.LeaderEpoch(orders, 0)
	run := func(id string) control.Incarnation { return control.Incarnation{StartID: id} }
	for name, c := range map[string]struct {
		format control.Format
		other  control.Incarnation
		want   int32
	}{
		"permitted":                        {control.FormatTransactions, run("e3a1"), current},
		"held back":                        {control.FormatElections, run("e3a1"), epoch.None},
		"about to rise":                    {control.FormatElections, run(control.TransactionsPrefix + "e3a1"), current},
		"no version, broker of c1645427":   {0, run("e3a1"), epoch.None},
		"no version, broker of 6567854b":   {0, run(control.TransactionsPrefix + "e3a1"), current},
		"no version, broker just restored": {0, run(""), current},
	} {
		s.Follow(&control.Change{Snapshot: control.Snapshot{Format: c.format, Nodes: []control.Node{{ID: "b2", Incarnation: c.other}}}})
		if got, committed := s.LeaderEpoch(orders, 0), s.CommittedEpoch(orders, 0, current); got != c.want || committed != c.want {
			t.Errorf("%s: the leader's epoch is %d and a commit's %d, want %d", name, got, committed, c.want)
		}
	}
	s.Follow(&control.Change{})
	for committed, want := range map[int32]int32{0: 0, 7: 7, current + 1: epoch.None} {
		if got := s.CommittedEpoch(orders, 0, committed); current < epoch.Min || got != want {
			t.Errorf("in epoch %d, a commit in %d is reported in %d, want %d", current, committed, got, want)
		}
	}
}
