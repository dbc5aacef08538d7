// SPDX-License-Identifier: Apache-2.0

package queue_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker/group"
	"margay.dev/broker/internal/delivery/queue"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/shard"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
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

func TestLogWithManyGroupsDisplacesNoSeriesOfAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		newQueue := func(name string) control.Log {
			return hosttest.Log(func(l *control.Log) {
				l.Tenant, l.Namespace, l.Name, l.Shards, l.Keep = "t", "n", name, 1, control.KeepUnsettled
				copy(l.ID[:], name)
			})
		}
		crowded, other := newQueue("commands"), newQueue("jobs")
		rig := hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), hosttest.NewPlane(crowded, other))
		create := func(l control.Log, id uint64) {
			x := group.Command{Op: group.Create, Group: id, Name: fmt.Sprint("g", id), Settings: new(batch.DefaultGroupSettings())}
			x.ID = [16]byte{byte(id), byte(id >> 8), 1}
			if _, err := rig.Shard(l.ID, 0).Do(t.Context(), func(to any) shard.Event {
				x.To = to
				return &shard.GroupCommand{Command: x}
			}); err != nil {
				t.Fatal(err)
			}
		}
		reg := prometheus.NewPedanticRegistry()
		reg.MustRegister(queue.NewGroupMetrics(rig.Host.Shards, rig.Table, time.Now))
		for id := range uint64(1100) {
			create(crowded, id+1)
			time.Sleep(100 * time.Millisecond) // commands have a rate limit
		}
		reg.Gather() // the counters have no series left
		create(other, 1)

		all, err := reg.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range all {
			ofOther := strings.Contains(f.String(), "t/n/jobs")
			if n := len(f.GetMetric()); f.GetName() != "margay_groups" && (!ofOther || n != 1001) {
				t.Errorf("%s has %d series; the other queue has one: %t", f.GetName(), n, ofOther)
			}
		}
	})
}
