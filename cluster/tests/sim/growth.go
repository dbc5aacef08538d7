// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file runs the growth workload: a queue gets more shards twice, while operators change its groups. The
// simulator's logs have one shard each, so a log stands in for each shard. growth_clients.go has the clients.

// drawGrowthPlan draws the brokers and faults of the mixed workload, except those that may lose records.
func drawGrowthPlan(rng *rand.Rand, cluster bool) plan {
	p := draw(rng, Options{Cluster: cluster})
	p.grows, p.logs, p.limits, p.groupBytes = true, nil, shard.Limits{}, 0
	first, unmatched := oneOf(rng, 1, 1, 2), oneOf(rng, control.UnmatchedDrop, control.UnmatchedKeep)
	for i := range first + 2 {
		l := logPlan{
			ID: batch.LogID{byte(i + 1)}, Name: fmt.Sprint("shard", i), Shards: 1, Preset: control.PresetQueue,
			MinAck: control.AckQuorum, SegmentBytes: 4 << 10, Unmatched: unmatched,
		}
		l.SetDefaults()
		l.shard.Log = l.Name
		if i >= first {
			l.FirstShards = -1 // so that its shard 0 counts as added
		}
		if cluster {
			l.Replicas = oneOf(rng, p.copies...)
		}
		p.logs = append(p.logs, l)
	}
	p.loseNothing()
	// A step of the clock would make the shards forget the ids of commands that are still in flight.
	p.faults = slices.DeleteFunc(p.faults, func(f fault) bool { return f.kind == clockStep })
	p.length += 2 * time.Second
	return p
}

// growth is a growing queue, with the control plane's and the brokers' parts of the change.
type growth struct {
	w        *world
	versions []control.Log // the queue in each version of the catalog
	heard    []int         // for each shard, the index of the version that its leaders have applied
	aimsLeft int           // faults that the steps of adoption may still trigger

	operators []*groupOperator
	pushing   int // pushes in flight
}

func (g *growth) String() string { return "the growing queue" }

func (g *growth) done() bool { return g.pushing == 0 && g.newest().Shards == len(g.w.ledgers) }

func (g *growth) newest() *control.Log { return &g.versions[len(g.versions)-1] }

func (w *world) playGrowth() {
	g := &growth{
		w: w, versions: []control.Log{{Keep: control.KeepUnsettled, Shards: len(w.ledgers) - 2}}, heard: make([]int, len(w.ledgers)),
		aimsLeft: w.rng.IntN(5),
	}
	w.actors = append(w.actors, g)
	w.calm = true // until the lasting groups exist
	eager, idle := g.addOperator("eager"), g.addOperator("idle")
	eager.create(oneOf(w.rng, "", "a"))
	idle.create(oneOf(w.rng, "", "b"))
	if !w.await("the lasting groups", func() bool { return eager.done() && idle.done() }) {
		return
	}
	w.calm = false
	g.addWorkers(eager)
	g.start()
	for _, f := range w.plan.faults {
		w.after(f.at, "fault", func() { w.inject(f.kind, w.victim()) })
	}
	w.runUntil(w.now + w.plan.length)
	w.heal()
	if !w.settle(quiet/2) || !g.auditGroups() || !w.auditReplicas() {
		return
	}
	w.logf("the last power cut")
	w.blackout()
	if !w.settle(0) || !g.auditGroups() {
		return
	}
	for _, o := range g.operators[1:] {
		if o.group != nil {
			o.configure(group.Resume)
			g.addWorkers(o)
		}
	}
	w.settle(0) // a worker is done once it has got every job that its group is owed
}

func (g *growth) start() {
	w := g.w
	for i := range 3 {
		g.addOperator(fmt.Sprint("changing", i)).start()
	}
	g.push()
	w.after(w.between(0, w.plan.length/2), "growth", g.grow)
}

// grow adds a shard in two commits, and then begins the next growth.
func (g *growth) grow() {
	w, next := g.w, *g.newest()
	if next.Shards == len(w.ledgers) {
		return
	}
	if _, s := w.leading(w.ledgers[next.Shards-1].plan); s != nil && s.View().Closed {
		w.replication["growths during an adoption"]++
	}
	next.FirstShards, next.NextShards = g.versions[0].Shards, next.Shards+1
	g.commit(next)
	var add func()
	add = func() {
		if slices.Min(g.heard) < len(g.versions)-1 {
			w.after(10*time.Millisecond, "growth", add)
			return
		}
		next.Shards, next.NextShards = next.NextShards, 0
		g.commit(next)
		g.adopt(next.Shards - 1)
		w.after(oneOf(w.rng, w.latency(), w.between(0, time.Second)), "growth", g.grow)
	}
	add()
}

// commit adds a version of the catalog. Each shard's leaders apply it at another time.
func (g *growth) commit(l control.Log) {
	g.w.logf("the queue has %d shards, and announces %d", l.Shards, l.NextShards)
	g.versions = append(g.versions, l)
	version := len(g.versions) - 1
	for i := range g.heard {
		delay := oneOf(g.w.rng, g.w.latency(), g.w.latency(), g.w.between(0, 400*time.Millisecond))
		g.w.after(delay, "feed", func() { g.heard[i] = max(g.heard[i], version) })
	}
}

// adopt stands in for the brokers' ingress. It gives each closed leader of an added shard the groups of shard 0.
// Attempts overlap, and some read long before they are applied.
func (g *growth) adopt(i int) {
	w := g.w
	w.after(w.between(0, 200*time.Millisecond), "adoption", func() { g.adopt(i) })
	p, s := w.leading(w.ledgers[i].plan)
	if s == nil || !s.View().Closed || g.versions[g.heard[i]].Shards <= i {
		return
	}
	g.aim(0)
	g.readGroups(0, func(originals []group.Original, err *code.Error) {
		if err != nil {
			return
		}
		p.after(oneOf(w.rng, 0, w.between(0, 500*time.Millisecond)), "adoption", func() {
			g.aim(i)
			to := host.Func(func(a shard.Answer) {
				if a.Err != nil {
					w.replication["failed adoptions"]++
				}
			})
			if s.Post(&shard.Adopt{Groups: originals, To: to}, to) == nil {
				p.wake(s)
			}
		})
	})
}

// aim may give a shard's leader a fault during its next request.
func (g *growth) aim(i int) {
	w := g.w
	n := w.catalog.leader(w.ledgers[i].plan.ID)
	if g.aimsLeft == 0 || n == nil || !w.chance(2) {
		return
	}
	g.aimsLeft--
	kind := oneOf(w.rng, kill, powerCut, killAt, powerCutAt, writeFails, flushFails, diskFull)
	w.after(oneOf(w.rng, 0, w.between(0, 3*w.plan.flush)), "fault", func() { w.inject(kind, n) })
}

// readGroups makes one attempt to list a shard's groups, in the order of their names.
func (g *growth) readGroups(i int, done func([]group.Original, *code.Error)) {
	var found []group.Original
	look := func(v *group.View) {
		for _, x := range v.PermittedInfos("", wire.MaxGroupInfos, false, nil) {
			found = append(found, group.Original{ID: x.ID, Name: x.Name, Settings: x.Settings})
		}
	}
	g.w.exchange(g.w.ledgers[i], func(a *attempt) {
		event := func(_ *host.Shard, to any) shard.Event { return &shard.Inspect{Look: look, To: to} }
		a.conn.post(event, func(answer shard.Answer) { a.end(reply{err: answer.Err}) })
	}, func(r reply) { done(found, r.err) })
}

// push sends jobs until the faults stop. A group is owed a job if it existed throughout the push.
func (g *growth) push() {
	w := g.w
	if w.calm {
		return
	}
	w.after(w.between(0, 40*time.Millisecond), "push", g.push)
	w.conns = slices.DeleteFunc(w.conns, func(c *conn) bool { return c.down.dead }) // each request adds one

	i, key := w.rng.IntN(g.newest().Shards), oneOf(w.rng, "a", "b")
	var owed []map[job]bool
	for _, o := range g.operators {
		if x := o.group; x != nil && x.owed != nil && (x.key == "" || x.key == key) {
			owed = append(owed, x.owed)
		}
	}
	g.pushing++
	records := []batch.Record{{Key: []byte(key), Value: bytes.Repeat([]byte("v"), 600)}}
	w.exchange(w.ledgers[i], w.publishing(wire.Publish{}, 0, 0, records), func(r reply) {
		g.pushing--
		if r.err != nil {
			return
		}
		w.acked++
		for _, jobs := range owed {
			jobs[job{i, r.Offset}] = true
		}
	})
}

// auditGroups checks that every shard has exactly the groups that the operators have left.
func (g *growth) auditGroups() bool {
	w, want := g.w, map[string]groupSettings{}
	for _, o := range g.operators {
		if o.group != nil {
			want[o.name] = o.group.groupSettings
		}
	}
	for i := range w.ledgers {
		var have map[string]groupSettings
		asking := false
		w.await(fmt.Sprint("the groups of shard ", i), func() bool {
			if !asking && have == nil {
				asking = true
				g.readGroups(i, func(found []group.Original, err *code.Error) {
					if asking = false; err == nil {
						have = settingsByName(found)
					}
				})
			}
			return have != nil
		})
		if have != nil && !maps.Equal(have, want) {
			w.violate("shard %d has the groups %+v, want %+v", i, have, want)
		}
	}
	return len(w.found) == 0
}

func settingsByName(groups []group.Original) map[string]groupSettings {
	byName := map[string]groupSettings{}
	for _, x := range groups {
		s := groupSettings{id: x.ID, maxAttempts: x.Settings.MaxAttempts, paused: x.Settings.Paused}
		if x.Settings.Filter.Len() > 0 {
			s.key = x.Settings.Filter.Keys[0]
		}
		byName[x.Name] = s
	}
	return byName
}
