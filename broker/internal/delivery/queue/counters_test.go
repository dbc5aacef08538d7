// SPDX-License-Identifier: Apache-2.0

package queue_test

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker/group"
	"margay.dev/broker/internal/delivery/queue"
)

func TestSeriesEndWithTheirGroup(t *testing.T) {
	for name, remove := range map[string]func(*onDisk){
		"group": func(r *onDisk) {
			for n := range uint32(realShards) {
				r.command(n, group.Command{Op: group.Delete, Group: r.id})
			}
		},
		"queue": func(r *onDisk) {
			r.log.Deleted = true
			r.rig.Plane.Set(r.log)
		},
	} {
		t.Run(name, func(t *testing.T) {
			onHost(t, func(t *testing.T, r *onDisk) {
				reg := prometheus.NewPedanticRegistry()
				reg.MustRegister(queue.NewGroupMetrics(r.rig.Host.Shards, r.rig.Table, time.Now))
				named := func() (n int) {
					time.Sleep(1500 * time.Millisecond)
					all, err := reg.Gather()
					if err != nil {
						t.Fatal(err)
					}
					for _, f := range all {
						n += len(f.GetMetric()) - 1 // the one without names
					}
					return n
				}
				if named() == 0 {
					t.Fatal("the group has no series")
				}
				remove(r)
				if n := named(); n > 0 {
					t.Errorf("%d series remain", n)
				}
			})
		})
	}
}
