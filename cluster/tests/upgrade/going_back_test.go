// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"margay.dev/cluster"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/wire/control"
)

// Every process is upgraded. One broker holds the format version back, if it would rise by itself. The new
// release then stores all that the version permits, and the processes return to the old one, which must serve it.
// From release 0.9 on, no process gets any setting for that. From 0.10 on, a standby is upgraded last and
// returns first, and the release then promotes it.
func TestReleasedBinaryReturnsUnderLoadWhileTheFormatIsHeld(t *testing.T) {
	format := needReleasedCluster(t)
	for name, order := range map[string][]string{
		"postgres": {"cp1", "b1", "b2", "b3"},
		"joined":   {"b1", "b2", "b3"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := startRolling(t, format, order)
			if format >= control.FormatTransactions {
				r.addTransactions()
			}
			var bulk *bulkStream
			if name == "joined" {
				bulk = r.addBulk()
			}
			r.addStandby()
			r.progress()
			const holder = "b1"
			for _, name := range order {
				var flags []string
				if name == holder {
					flags = holdAt(format)
				}
				r.replace(name, process.Binary(t), flags...)
			}
			r.replaceStandby(process.Binary(t))
			bulk.extend(bulkSegment / 2)
			bulk.awaitNotes()
			var holders []string
			if holdAt(format) != nil {
				holders = []string{holder}
			}
			awaitFormat(t, r.Control(), min(format, control.FormatStandby), holders...)
			filters, calls := fillFilters(t, siteOf(r.Cluster), format), fillCalls(t, siteOf(r.Cluster), format)
			rules := fillRules(t, siteOf(r.Cluster), format)
			tiered := fillTiered(t, siteOf(r.Cluster), format)
			schedules := fillSchedules(t, siteOf(r.Cluster), format)
			var meanwhile *heldKafka
			if format >= control.FormatElections {
				meanwhile = fillKafka(t, siteOf(r.Cluster), format)
			}
			r.standbyCatchesUp()

			r.replaceStandby(*released)
			for _, name := range slices.Backward(order) {
				r.replace(name, *released)
			}
			if bulk != nil {
				// The release starts another segment, so a second upgrade finds an outdated note.
				bulk.extend(bulkSegment / 2)
				r.replace(holder, process.Binary(t), holdAt(format)...)
				lead(t, r.Cluster, holder, []control.LogDocument{bulk.log})
				bulk.holds()
				r.replace(holder, *released)
			}
			r.check()
			bulk.holds()
			returned := siteOf(r.Cluster)
			returned.released = true
			kafkaHolds(t, returned, meanwhile, false)
			tieredHolds(t, returned, tiered)
			schedulesHold(t, returned, schedules)
			filtersHold(t, returned, filters)
			callsHold(t, returned, calls)
			rulesHold(t, returned, rules)
			r.switchToStandby()
		})
	}
}

// startReleasedOrRefusal starts the release on a single node's data. If it exits instead, the result is
// nil and its output.
func startReleasedOrRefusal(t *testing.T, data string) (*process.Process, string) {
	t.Helper()
	p := process.New(t, process.Config{Binary: *released, Data: data})
	p.Spawn()
	select {
	case <-p.Ready():
		return p, ""
	case <-p.Exited():
	case <-within(t).Done():
	}
	return nil, p.Wait().Stderr
}

// A postponement needs no format version: the release reads it from the log as it was meant.
func TestReleasedBinaryKeepsAPostponementAndRefusesAnother(t *testing.T) {
	format := needReleasedCluster(t)
	old := process.Start(t, process.Config{Binary: *released})
	runSteps(t, *released, old, "margay", []step{
		{command: "queue create jobs"},
		{command: "group create jobs g --max-attempts 1 --order key"},
		{command: "push jobs first --key k"},
		{command: "push jobs second --key k"},
	})
	old.Stop()
	const postpone = "consume jobs --group g --count 1 --postpone 1h"
	p := process.Start(t, process.Config{Data: old.Data(), Args: holdAt(format)})
	runSteps(t, process.Binary(t), p, "margay", []step{{command: postpone, want: "first"}})
	p.Stop()
	old.Start()
	runSteps(t, *released, old, "margay", []step{
		{command: "push jobs other"},
		{command: "consume jobs --group g --count 1 --ack", want: "other"},
		{command: "queue reschedule jobs 0/0 --in 0s"},
	})
	if format > control.FormatTransactions {
		return // only releases up to 0.8 cannot postpone
	}
	refusal := step{command: postpone, code: 4}.run(t, process.Binary(t), old.ContextFile(), "margay://"+old.Address())
	if !strings.Contains(refusal, "cannot postpone") {
		t.Errorf("the refusal is %q", refusal)
	}
	// One failed attempt would have made the first a dead letter.
	runSteps(t, *released, old, "margay", []step{{command: "consume jobs --group g --count 2 --ack", want: "first second"}})
}

func TestReleasedBinaryReturnsToANodeOnlyWhileTheFormatIsHeld(t *testing.T) {
	format := needReleasedCluster(t)
	old := process.Start(t, process.Config{Binary: *released})
	old.Stop()
	p := process.Start(t, process.Config{Data: old.Data(), Args: holdAt(format)})
	runSteps(t, process.Binary(t), p, "margay", writeSteps)
	p.Stop()
	old.Start()
	runSteps(t, *released, old, "margay", readSteps)
	old.Stop()

	p = process.Start(t, process.Config{Data: old.Data()})
	closed := closeWayBack(t, p.Control(), format)
	p.Stop()
	if closed {
		_, refusal := startReleasedOrRefusal(t, p.Data())
		wantReason(t, "the upgraded directory", refusal)
	} else {
		p = old
	}
	p.Start()
	runSteps(t, *released, p, "margay", []step{{command: "get flags hits", want: "7"}})
}

// A node and a cluster that this tree has created need no setting to run on the release.
func TestReleasedBinaryServesWhatThisTreeCreated(t *testing.T) {
	format := needReleasedFormat(t, control.FormatAutomatic)
	p := process.Start(t, process.Config{})
	tiered := fillTiered(t, site{context: p.Context()}, format)
	p.Kill()
	old := process.Start(t, process.Config{Binary: *released, Data: p.Data()})
	tieredHolds(t, site{context: old.Context()}, tiered)
	old.Stop()

	in, names := install(t), []string{"cp1", "b1"}
	for _, name := range names {
		in.use(name, process.Binary(t))
	}
	c := cluster.Start(t, cluster.Config{Binary: in.launcher, Brokers: 1})
	operator.Run(t, c.Context(), 0, "stream", "create", "orders")
	operator.Run(t, c.Context(), 0, "pub", "orders", "a")
	goBack := func(name string) {
		in.use(name, *released)
		c.Stop(name)
		c.Start(name)
		c.Await("orders", local.Online)
	}
	refusesToRise := func(want string) {
		if format == control.NewestFormat() { // the release holds nothing back
			return
		}
		out := operator.Run(t, c.Context(), 4, "format", "raise", fmt.Sprint(control.NewestFormat()), "--yes")
		if !strings.Contains(out, want) {
			t.Errorf("the refusal of a rise lacks %q: %s", want, out)
		}
	}
	goBack("b1")
	refusesToRise("b1 runs a release")
	goBack("cp1")
	remedy := "upgrade"
	if format >= control.FormatAwaitOpen { // it has the route, and names its limit
		remedy = fmt.Sprint("supports 1 to ", format)
	}
	refusesToRise(remedy)
	step{command: "sub orders --from earliest --end", want: "a"}.run(t, *released, c.ContextFile(), "")
}

// A release must never start on restored data whose shards it leaves unavailable.
func TestReleasedBinaryServesARestoredBackupOrRefusesToStart(t *testing.T) {
	format := needReleasedCluster(t)
	for name, source := range map[string]process.Config{
		"released": {Binary: *released},
		"held":     {Binary: process.Binary(t), Args: holdAt(format)},
		"newest":   {Binary: process.Binary(t)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p, backup := process.Start(t, source), t.TempDir()
			var tooNew bool
			if name == "newest" {
				tooNew = closeWayBack(t, p.Control(), format)
			}
			runSteps(t, source.Binary, p, "margay", append(slices.Clip(writeSteps), step{command: "backup " + backup}))
			check := step{command: "restore --check " + backup}
			if tooNew {
				check.code = 4
				wantReason(t, "the backup", check.run(t, *released, "", ""))
			} else {
				check.run(t, *released, "", "")
			}

			onNode, onCluster := servesRestoredNode(t, backup), servesRestoredCluster(t, backup)
			// Only a release that can name the disks of restored copies serves a restored cluster.
			wantNode := !tooNew
			wantCluster := wantNode && format >= control.FormatTransactions
			if onNode != wantNode || onCluster != wantCluster {
				t.Errorf("the release serves the node: %t, and the cluster: %t; want %t and %t", onNode, onCluster, wantNode, wantCluster)
			}
		})
	}
}

// servesRestoredNode restores a backup with this tree, and reports whether the release starts on it. If it
// does, it must serve the contents.
func servesRestoredNode(t *testing.T, backup string) bool {
	t.Helper()
	data := filepath.Join(t.TempDir(), "data")
	step{command: "restore " + backup + " --data " + data}.run(t, process.Binary(t), "", "")
	p, refusal := startReleasedOrRefusal(t, data)
	if p == nil {
		wantReason(t, "the restored node", refusal)
		return false
	}
	runSteps(t, *released, p, "margay", readSteps)
	return true
}

// servesRestoredCluster is like [servesRestoredNode] for three brokers and a control plane.
func servesRestoredCluster(t *testing.T, backup string) bool {
	t.Helper()
	c := cluster.Start(t, cluster.Config{Binary: *released})
	names := append(c.ControlPlanes(), c.Brokers()...)
	operator.Restore(t, c, backup, names, "--replicas", "3")
	for _, name := range names {
		if refusal, started := startOrRefusal(t, c, name); !started {
			wantReason(t, "the restored data of "+name, refusal)
			return false
		}
	}
	for _, log := range []string{"orders", "flags", "jobs"} {
		c.Await(log, local.Online)
	}
	for _, s := range readSteps {
		s.run(t, *released, c.ContextFile(), "")
	}
	return true
}
