// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

// stalledBroker returns a broker that has records to flush, and a disk that flushes nothing.
func stalledBroker(t *testing.T, settings ...string) (*cluster.Cluster, string) {
	t.Helper()
	c := cluster.Start(t, cluster.Config{Brokers: 1, Settings: settings})
	c.Create(control.PresetStream, control.LogSpec{Name: "s", Fsync: new(control.FsyncNever)})
	publisher := c.Connect().Publisher("s")
	for range 3 { // a flush that follows the shard's opening may cover the first
		if _, err := publisher.Publish(within(t), client.Record{Value: []byte("v")}); err != nil {
			t.Fatal(err)
		}
	}
	c.SetDisk(local.DiskStalled, "b1")
	return c, "b1"
}

func TestStopWaitsForASlowDisk(t *testing.T) {
	t.Parallel()
	c, broker := stalledBroker(t)
	const stall = 4 * time.Second
	start := time.Now()
	relief := time.AfterFunc(stall, func() { _ = c.Cluster.SetDisk(local.DiskHealthy, broker) })
	defer relief.Stop()
	c.Stop(broker) // fails unless the exit status is 0
	if took := time.Since(start); took < stall {
		t.Errorf("the broker stopped after %v, without its disk", took)
	}
}

func TestStopEndsAtTheConfiguredTimeout(t *testing.T) {
	t.Parallel()
	c, broker := stalledBroker(t, "shutdown.timeout=2s")
	err := c.Cluster.Stop(within(t), broker)
	if err == nil || !strings.Contains(err.Error(), "did not stop within 2s") {
		t.Errorf("stop: %v", err)
	}
}
