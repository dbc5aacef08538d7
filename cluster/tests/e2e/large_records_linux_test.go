// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

// BenchmarkLargeRecords publishes one 8 MiB record to each of 12 shards of one leader, first one by
// one and then all at once. It reports the CPU time of the three brokers for both, and their ratio.
func BenchmarkLargeRecords(b *testing.B) {
	const shards = 12
	c := cluster.Start(b, cluster.Config{})
	ctx, value := b.Context(), make([]byte, 8<<20-1024)
	_, _ = rand.Read(value) // never fails
	var publishers []*client.Publisher
	for i := range shards {
		name := fmt.Sprint("s", i)
		c.Create(control.PresetStream, control.LogSpec{Name: name})
		if c.Leader(name, 0) != "b1" {
			if _, err := c.Control().MoveShard(ctx, "default", "default", name, 0, control.MoveRequest{Leader: "b1"}); err != nil {
				b.Fatal(err)
			}
		}
		c.Await(name, func(s control.ShardDocument) bool { return s.Leader == "b1" && local.Online(s) })
		publishers = append(publishers, c.Connect().Publisher(name))
	}
	usage := func() (ticks, read float64) {
		for _, broker := range c.Brokers() {
			ticks += procField(b, c.Process(broker).PID, "stat", 13) + procField(b, c.Process(broker).PID, "stat", 14)
		}
		return ticks, procField(b, c.Process("b1").PID, "io", 1)
	}
	var cpu, read [2]float64
	for b.Loop() {
		for concurrent := range 2 {
			ticksBefore, readBefore := usage()
			var running sync.WaitGroup
			for _, p := range publishers {
				running.Go(func() {
					if _, err := p.Publish(ctx, client.Record{Value: value}); err != nil {
						b.Error(err)
					}
				})
				if concurrent == 0 {
					running.Wait()
				}
			}
			running.Wait()
			ticks, bytes := usage()
			cpu[concurrent] += ticks - ticksBefore
			read[concurrent] += bytes - readBefore
		}
	}
	b.ReportMetric(cpu[0]*10/float64(b.N), "serial-cpu-ms/op")
	b.ReportMetric(cpu[1]*10/float64(b.N), "concurrent-cpu-ms/op")
	b.ReportMetric(cpu[1]/cpu[0], "cpu-ratio")
	b.ReportMetric(read[1]/(1<<20)/float64(b.N), "concurrent-read-MiB/op")
}

// procField returns a numeric field of a file in /proc.
func procField(b *testing.B, pid int, file string, field int) float64 {
	b.Helper()
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	if err != nil {
		b.Fatal(err)
	}
	n, err := strconv.ParseFloat(strings.Fields(string(data))[field], 64)
	if err != nil {
		b.Fatal(err)
	}
	return n
}
