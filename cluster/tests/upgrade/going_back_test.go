// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"path/filepath"
	"slices"
	"testing"

	"margay.dev/cluster"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/wire/control"
)

// Every process of a default cluster with a standby is upgraded without any
// setting. The new release then stores all that it can, and the processes return to the old one, which must serve
// it. The standby is upgraded last and returns first, and the release then promotes it. No publish may fail.
func TestReleasedBinaryReturnsUnderLoad(t *testing.T) {
	needReleased(t)
	for store, order := range map[string][]string{
		local.Postgres: {"cp1", "b1", "b2", "b3"},
		local.Joined:   {"b1", "b2", "b3"},
	} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			r := startRolling(t, store, order)
			r.addTransactions()
			var bulk *bulkStream
			if store == local.Joined {
				bulk = r.addBulk()
			}
			r.addStandby()
			r.progress()
			for _, name := range order {
				r.replace(name, process.Binary(t))
			}
			r.replaceStandby(process.Binary(t))
			bulk.extend(bulkSegment / 2)
			bulk.awaitNotes()
			s := siteOf(r.Cluster)
			filters := fillFilters(t, s)
			calls := fillCalls(t, s)
			rules := fillRules(t, s)
			tiered := fillTiered(t, s)
			schedules := fillSchedules(t, s)
			topics := fillKafka(t, s)
			r.standbyCatchesUp()

			r.replaceStandby(*released)
			for _, name := range slices.Backward(order) {
				r.replace(name, *released)
			}
			if bulk != nil {
				// A second upgrade starts from the release's state note of another segment.
				bulk.extend(bulkSegment / 2)
				r.replace("b1", process.Binary(t))
				lead(t, r.Cluster, "b1", []control.LogDocument{bulk.log})
				bulk.holds()
				r.replace("b1", *released)
			}
			r.check()
			r.noPublishFailed()
			bulk.holds()
			returned := siteOf(r.Cluster)
			kafkaHolds(t, returned, topics)
			tieredHolds(t, returned, tiered)
			schedulesHold(t, returned, schedules)
			filtersHold(t, returned, filters)
			callsHold(t, returned, calls)
			rulesHold(t, returned, rules)
			r.switchToStandby()
		})
	}
}

// The release reads a postponement from the log as it was meant.
func TestReleasedBinaryKeepsAPostponement(t *testing.T) {
	needReleased(t)
	old := process.Start(t, process.Config{Binary: *released})
	runSteps(t, *released, old, "margay", []step{
		{command: "queue create jobs"},
		{command: "group create jobs g --max-attempts 1 --order key"},
		{command: "push jobs first --key k"},
		{command: "push jobs second --key k"},
	})
	old.Stop()
	p := process.Start(t, process.Config{Data: old.Data()})
	runSteps(t, process.Binary(t), p, "margay", []step{{command: "consume jobs --group g --count 1 --postpone 1h", want: "first"}})
	p.Stop()
	old.Start()
	runSteps(t, *released, old, "margay", []step{
		{command: "push jobs other"},
		{command: "consume jobs --group g --count 1 --ack", want: "other"},
		{command: "queue reschedule jobs 0/0 --in 0s"},
		// One failed attempt would have made the first a dead letter.
		{command: "consume jobs --group g --count 2 --ack", want: "first second"},
	})
}

// A single node needs no step before its upgrade, or before it goes back.
func TestReleasedBinaryReturnsToANode(t *testing.T) {
	needReleased(t)
	old := process.Start(t, process.Config{Binary: *released})
	half := len(writeSteps) / 2
	runSteps(t, *released, old, "margay", writeSteps[:half])
	old.Stop()
	p := process.Start(t, process.Config{Data: old.Data()})
	wantFormat(t, site{context: p.Context()}, p.Data())
	runSteps(t, process.Binary(t), p, "margay", writeSteps[half:])
	p.Stop()
	old.Start()
	runSteps(t, *released, old, "margay", readSteps)
}

// A node and a cluster that this tree has created with max_format run on the release.
func TestReleasedBinaryServesWhatThisTreeCreated(t *testing.T) {
	needReleased(t)
	p := startHeld(t)
	tiered := fillTiered(t, site{context: p.Context()})
	p.Kill()
	old := process.Start(t, process.Config{Binary: *released, Data: p.Data()})
	tieredHolds(t, site{context: old.Context()}, tiered)
	old.Stop()

	in := install(t)
	in.use("cp1", process.Binary(t))
	in.use("b1", process.Binary(t))
	c := cluster.Start(t, cluster.Config{Binary: in.launcher, Brokers: 1, Settings: []string{heldSetting}})
	operator.Run(t, c.Context(), 0, "stream", "create", "orders")
	operator.Run(t, c.Context(), 0, "pub", "orders", "a")
	for _, name := range []string{"b1", "cp1"} {
		in.use(name, *released)
		c.Stop(name)
		c.Start(name)
		c.Await("orders", local.Online)
	}
	step{command: "sub orders --from earliest --end", want: "a"}.run(t, *released, c.ContextFile(), "")
}

// The release serves what this tree has restored, whichever of the two took the backup.
func TestReleasedBinaryServesARestoredBackup(t *testing.T) {
	needReleased(t)
	for name, binary := range map[string]string{"released": *released, "current": process.Binary(t)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p, backup := process.Start(t, process.Config{Binary: binary, Args: []string{"--set", heldSetting}}), t.TempDir()
			runSteps(t, binary, p, "margay", append(slices.Clip(writeSteps), step{command: "backup " + backup}))
			step{command: "restore --check " + backup}.run(t, *released, "", "")

			data := filepath.Join(t.TempDir(), "data")
			step{command: "restore " + backup + " --data " + data}.run(t, process.Binary(t), "", "")
			runSteps(t, *released, process.Start(t, process.Config{Binary: *released, Data: data}), "margay", readSteps)

			c := cluster.Start(t, cluster.Config{Binary: *released})
			operator.Restore(t, c, backup, append(c.ControlPlanes(), c.Brokers()...), "--replicas", "3")
			c.Start(c.ControlPlanes()...)
			c.Start(c.Brokers()...)
			for _, log := range []string{"orders", "flags", "jobs"} {
				c.Await(log, local.Online)
			}
			for _, s := range readSteps {
				s.run(t, *released, c.ContextFile(), "")
			}
		})
	}
}
