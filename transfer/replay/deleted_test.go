// SPDX-License-Identifier: Apache-2.0

package replay_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/client"
	"margay.dev/storage/inspect"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/promote"
	"margay.dev/transfer/replay"
	"margay.dev/transfer/standby"
	"margay.dev/wire/control"
)

func named(logs ...string) (o replay.Options) {
	for _, name := range logs {
		o.Logs = append(o.Logs, scope+name)
	}
	return o
}

// deleteThreeLogs fills a tiered stream, a compacted cache and a compacted queue, and deletes them. It returns
// the directory of a standby that has followed that, and the stream's records.
func deleteThreeLogs(a *site) (dir string, events []client.Record) {
	t, ctx := a.t, a.t.Context()
	dir = t.TempDir()
	stream := a.create(control.PresetStream, control.LogSpec{Name: "events", Shards: new(2), Tiered: new(true), LocalMaxBytes: new(smallSegment)})
	cache := a.create(control.PresetCache, control.LogSpec{Name: "cache"})
	queue := a.create(control.PresetQueue, control.LogSpec{Name: "jobs"})
	must(t, a.client.Queue("jobs").Group("work").Ensure(ctx, client.GroupConfig{}))
	stop := a.follow(dir)
	a.publish("cache", pair("cold", "kept"), pair("gone", "x"), client.Record{Key: []byte("gone")})
	a.publish("jobs", client.Record{Value: []byte("delayed"), Delay: time.Hour})
	oldest := []string{a.firstSegment(stream.ID), a.firstSegment(cache.ID), a.firstSegment(queue.ID)}
	for i := range 8 {
		a.publish("events", bulk(fmt.Sprint(i), 0, 15)...)
	}
	a.publish("cache", bulk("hot", 0, 80)...)
	a.publish("jobs", bulk("k", 0, 80)...)
	ack := func(m *client.Message) error { return m.Ack(ctx) }
	a.work("jobs", "work", 80, ack)
	for _, name := range oldest {
		awaitRemoval(t, name)
	}
	a.publish("jobs", bulk("k", 80, 83)...)
	a.work("jobs", "work", 1, ack)
	events = a.read("events")
	stop()
	stop = a.follow(dir)
	must(t, a.Admin().DeleteStream(ctx, "events", 0))
	must(t, a.Admin().DeleteCache(ctx, "cache", 0))
	must(t, a.Admin().DeleteQueue(ctx, "jobs", 0))
	stop()
	return dir, events
}

// forgetSettings leaves a standby's catalog as release 0.10 writes it.
func forgetSettings(t *testing.T, dir string) {
	name := filepath.Join(dir, "standby", "catalog.json")
	text, err := os.ReadFile(name)
	must(t, err)
	var catalog map[string]json.RawMessage
	var deleted []standby.DeletedLog
	must(t, json.Unmarshal(text, &catalog))
	must(t, json.Unmarshal(catalog["deleted"], &deleted))
	for i := range deleted {
		deleted[i].Row = nil
	}
	catalog["deleted"], _ = json.Marshal(deleted)
	text, _ = json.Marshal(catalog)
	must(t, os.WriteFile(name, text, 0o600))
}

func TestDeletedLogsReturnFromAStandby(t *testing.T) {
	for _, release := range []string{"current", "0.10"} {
		t.Run(release, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				a := startSite(t, t.TempDir())
				dir, events := deleteThreeLogs(a)
				a.create(control.PresetStream, control.LogSpec{Name: "events", Shards: new(2)})
				a.create(control.PresetCache, control.LogSpec{Name: "cache", Shards: new(3)})
				a.create(control.PresetQueue, control.LogSpec{Name: "jobs"})
				a.publish("cache", pair("hot", "new"))
				a.follow(dir)() // it now has two logs of each name
				if release == "0.10" {
					forgetSettings(t, dir)
				}
				got := a.replay(named("events", "cache", "jobs"), dir)
				equal(t, "the stream's result", got["events"], replay.Result{Stored: 120})
				equal(t, "the stream", contents(a.read("events")), contents(events))
				equal(t, "the cache", a.keys("cache"), map[string]string{"cold": "kept", "hot": "new"})
				equal(t, "the queue", values(a.read("jobs")), []string{"delayed", "81", "82"})
				for name, again := range a.replay(named("events", "cache", "jobs"), dir) {
					equal(t, "records of a second run in "+name, again.Stored, uint64(0))
				}
			})
		})
	}
}

func TestReplayRefusesATargetWithAnotherPartitioner(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		a := startSite(t, t.TempDir())
		for _, name := range []string{"old", "fitting"} {
			a.create(control.PresetStream, control.LogSpec{Name: name, Shards: new(4), Partitioner: new(control.PartitionerXXH64)})
		}
		a.create(control.PresetStream, control.LogSpec{Name: "default", Shards: new(4)})
		for i := range 8 {
			rec := pair(fmt.Sprint("key", i), fmt.Sprint(i))
			rec.ShardKey = []byte("customer")
			a.publish("old", rec)
		}
		dir, o := a.standby(), named("old")
		o.Into = scope + "default"
		if _, err := a.tryReplay(o, dir); !errors.Is(err, replay.ErrMismatch) || !strings.Contains(err.Error(), "--partitioner xxh64") {
			t.Errorf("got %v, want a refusal that names the partitioner", err)
		}
		equal(t, "records after the refusal", len(a.read("default")), 0)
		o.Into = scope + "fitting"
		a.replay(o, dir)
		equal(t, "the stream", contents(a.read("fitting")), contents(a.read("old")))
	})
}

func TestADrillBringsBackDeletedLogsWithTheirGroups(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		a := startSite(t, t.TempDir())
		dir, events := deleteThreeLogs(a)
		a.create(control.PresetStream, control.LogSpec{Name: "cache"})
		a.follow(dir)()
		state, err := standby.Read(disk.OS(), dir)
		must(t, err)
		equal(t, "the time for which they are kept", state.KeepDeleted, standby.DefaultKeepDeleted)
		cache := state.Deleted[slices.IndexFunc(state.Deleted, func(d standby.DeletedLog) bool { return d.Name == scope+"cache" })]

		drillDir, before := t.TempDir(), digest(t, []string{dir})
		_, err = promote.Drill(t.Context(), disk.OS(), dir, drillDir, promote.Options{Deleted: true})
		must(t, err)
		drill := startSite(t, drillDir)
		equal(t, "the stream", contents(drill.read("events")), contents(events))
		equal(t, "the renamed cache", drill.keys("cache.deleted-"+cache.ID.String()[:8]), map[string]string{"cold": "kept", "hot": "79"})
		equal(t, "the log with its name", len(drill.read("cache")), 0)
		drill.work("jobs", "work", 1, func(m *client.Message) error {
			equal(t, "the group's next message", m.Offset, uint64(82))
			return m.Ack(t.Context())
		})
		equal(t, "the standby's files", digest(t, []string{dir}), before)

		forgetSettings(t, dir)
		report, err := promote.Drill(t.Context(), disk.OS(), dir, t.TempDir(), promote.Options{Deleted: true})
		must(t, err)
		if !strings.Contains(fmt.Sprint(report.Warnings), "events is left out") {
			t.Errorf("for the deletions of release 0.10, the warnings are %q", report.Warnings)
		}
	})
}

func TestRecordsThatACacheCannotTakeAreReported(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		a := startSite(t, t.TempDir())
		a.create(control.PresetStream, control.LogSpec{Name: "s"})
		a.create(control.PresetCache, control.LogSpec{Name: "c"})
		a.publish("s", pair("key", "value"), client.Record{Value: []byte("keyless")})
		o := named("s")
		o.Into = "default/default/c"
		r := a.replay(o, a.standby())["s"]
		equal(t, "the records and problems", fmt.Sprint(r.Stored, len(r.Problems)), "1 1")
	})
}

func TestRecordsThatARepairDeletedReturnFromAStandby(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		a := startSite(t, t.TempDir())
		stream := a.create(control.PresetStream, control.LogSpec{Name: "s"})
		cache := a.create(control.PresetCache, control.LogSpec{Name: "c"})
		a.publish("s", bulk("k", 0, 40)...)
		keys := map[string]string{}
		for i, rec := range bulk("", 0, 40) {
			rec.Key = fmt.Append(nil, i)
			a.publish("c", rec)
			keys[string(rec.Key)] = string(rec.Key)
		}
		dir := a.standby()
		a.Stop()
		deleted := map[string]*replay.Offsets{}
		for name, id := range map[string]string{"s": stream.ID, "c": cache.ID} {
			second := segments(t, a.Dir(), id)[1]
			must(t, os.Remove(second))
			repaired, err := inspect.Repair(disk.OS(), filepath.Dir(second), time.Now(), shard.NewSalvage(control.MaxDedupWindow))
			must(t, err)
			deleted[name] = &replay.Offsets{From: repaired.Losses[0].FromOffset, To: repaired.Losses[0].ToOffset}
		}
		a = startSite(t, a.Dir())
		rewritten := fmt.Sprint(deleted["c"].From)
		a.publish("c", pair(rewritten, "new"), client.Record{Key: []byte("39")})
		keys[rewritten] = "new"
		delete(keys, "39")

		for name, offsets := range deleted {
			o := named(name)
			o.Offsets = &replay.Offsets{From: offsets.From - 1, To: offsets.To + 1} // both ends are still there
			equal(t, "problems", len(a.replay(o, dir)[name].Problems), 0)
		}
		from, to := int(deleted["s"].From), int(deleted["s"].To)
		equal(t, "the stream", values(a.read("s")), values(slices.Concat(bulk("k", 0, from), bulk("k", to, 40), bulk("k", from, to))))
		equal(t, "the cache", a.keys("c"), keys)
	})
}
