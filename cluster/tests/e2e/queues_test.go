// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"testing"

	"margay.dev/cluster/internal/history/queue"
	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/process"
	"margay.dev/wire/control"
)

// S8, S9, Q2: across kills of the node, no message is lost, has two holders, or is redelivered
// after its ack.
func TestQueuesOverKills(t *testing.T) {
	t.Parallel()
	kills := 3
	if !testing.Short() {
		kills = 12
	}
	p := process.Start(t, process.Config{})
	cc := p.Context()
	spec := control.QueueSpec{Name: "jobs", Shards: new(2), SegmentBytes: new(int64(killSegmentBytes))}
	if _, err := p.Control().CreateQueue(within(t), cc.Tenant, cc.Namespace, spec); err != nil {
		t.Fatal(err)
	}
	load, err := workload.StartQueue(within(t), workload.Config{Log: "jobs", Connect: p.Connect}, workload.QueueFaults{})
	closeWithTest(t, load, err)
	for i := range kills {
		awaitProgress(t, load, "before a restart", 150)
		load.LeadersMayEnd(2)
		if i%3 == 2 {
			p.Stop()
		} else {
			p.Kill()
		}
		p.Start()
	}
	checkHistory(t, load)
	if pushed, delivered, settled := load.Counts(); pushed == 0 || delivered < pushed || settled[queue.Nack] == 0 {
		t.Errorf("the history is too small: %d pushed, %d delivered, %v", pushed, delivered, settled)
	}
}
