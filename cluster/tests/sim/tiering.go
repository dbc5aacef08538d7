// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/controlplane/election"
	"margay.dev/router"
	"margay.dev/storage"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// This file tiers streams, and checks their manifests against the store. The ordinary audits show that
// every acknowledged record can be read back.

// majorityLost is the fault after which an operator forces a promotion.
const majorityLost = "majority wiped, promotion forced"

// tieringPlan is the part of a plan that concerns tiered streams.
type tieringPlan struct {
	on    bool
	at    time.Duration // when the streams are switched on
	aimed bool          // brokers often die after an upload or a deletion
}

// drawTiering tiers the streams on disk in half of the plans.
func (p *plan) drawTiering(rng *rand.Rand) {
	if rng.IntN(2) == 0 {
		return
	}
	anytime := func() time.Duration { return time.Duration(rng.Int64N(int64(p.length))) }
	for i := range p.logs {
		l := &p.logs[i]
		if l.Keep != control.KeepAll || l.Storage != control.StorageDisk || l.visited {
			continue
		}
		p.tiering.on = true
		l.tiered, l.OnFull, l.conditional = true, control.OnFullRefuse, 0
		l.SegmentBytes = min(l.SegmentBytes, 8<<10)
		l.trims = l.trims || (l.pushers == 0 && rng.IntN(2) == 0) // only a trim starts a log within a row
		l.localMaxBytes = oneOf[int64](rng, 0, 1, 1, 8<<10)
		l.localMaxAge = oneOf(rng, 100*time.Millisecond, 500*time.Millisecond, time.Hour)
	}
	if !p.tiering.on {
		return
	}
	p.tiering.at = oneOf(rng, 0, 0, anytime())
	p.tiering.aimed = rng.IntN(2) == 0
	if p.replicated() && p.logs[0].tiered && rng.IntN(4) == 0 {
		p.loseMajority(p.length/4 + anytime()/2)
	}
	for range rng.IntN(4) {
		p.faults = append(p.faults, fault{anytime(), oneOf(rng, storeDown, storeFails, storeFails, storePowerCut)})
	}
}

// loseMajority adds a forced promotion of the first log. It removes the other logs, and the faults that
// could destroy the copy that is to be promoted.
func (p *plan) loseMajority(at time.Duration) {
	p.logs = p.logs[:1]
	p.keepMajority()
	p.outlasting, p.stall = false, stall{}
	p.faults = slices.DeleteFunc(p.faults, func(f fault) bool {
		return slices.Contains(misleadingKinds, f.kind) ||
			slices.Contains([]string{move, wipe, damage, restore, longOutage, stalled, hungCalls, slowCalls}, f.kind)
	})
	p.faults = append(p.faults, fault{at, majorityLost})
}

// settings returns a log's settings at the present time.
func (c *catalog) settings(l *logPlan, settings control.Log) control.Log {
	if l.tiered && c.w.now >= c.w.plan.tiering.at {
		settings.Tiered, settings.LocalMaxBytes, settings.LocalMaxAge = true, l.localMaxBytes, l.localMaxAge
		if l.hasSegmentAge() {
			settings.SegmentAge = time.Millisecond
		}
	}
	return settings
}

// scheduleTiering switches tiering on for the streams that exist by then.
func (c *catalog) scheduleTiering() {
	t := c.w.plan.tiering
	if !t.on || t.at == 0 {
		return
	}
	c.w.after(t.at, "tiering", func() {
		c.w.logf("tiering is switched on")
		c.snap.Logs = slices.Clone(c.snap.Logs)
		for _, l := range c.w.ledgers {
			if i := c.index(l.plan.ID); i >= 0 && l.plan.tiered {
				c.snap.Logs[i] = c.settings(l.plan, c.snap.Logs[i])
				c.snap.Logs[i].Version++
			}
		}
		c.publish()
	})
}

// archive holds the simulator's observations of a tiered log.
type archive struct {
	local   uint64 // the highest sequence that a committed entry sets as the local start
	started uint64 // the highest start sequence of any leader, up to a loss
	deleted uint64 // the highest end of a deleted object
	// late has the objects and parts that a deposed leader has stored. Its successor may have listed the
	// store already, and then finds them only in its daily sweep, which no run reaches.
	late map[string]bool

	checked *shard.Manifest // the last one that was compared with the store
	changes int             // number of the store's changes at that time
}

// noteUpload observes an object or a part, which is listed under a name and belongs to a segment.
func (p *process) noteUpload(listed string, segment tier.Name) {
	w := p.w
	l := w.ledgerOf(host.Ref{Log: segment.Log})
	if segment.Generation >= l.gen {
		return
	}
	s, leads := p.table.Load().Resolve(router.LogID(segment.Log), 0).Shard.(*host.Shard)
	if leads && s.View().Generation == l.gen { // the current leader uses an earlier one's name
		if _, hasRow := s.View().Manifest.Row(segment.From); !hasRow && listed == segment.String() {
			w.replication["repeated uploads"]++
		}
		return
	}
	if l.archive.late == nil {
		l.archive.late = map[string]bool{}
	}
	l.archive.late[listed] = true
	w.replication["late uploads"]++
}

func (w *world) noteDeletion(object tier.Name) {
	a := &w.ledgerOf(host.Ref{Log: object.Log}).archive
	a.deleted = max(a.deleted, object.To)
	w.replication["deleted objects"]++
}

// passed returns the sequence below which a committed log start has allowed objects to be deleted.
func (l *ledger) passed() uint64 { return max(l.decided, l.archive.started) }

// checkManifest checks that a leader's manifest has no hole, and that each row has its object.
func (l *ledger) checkManifest(s *host.Shard) {
	w, a, m := l.w, &l.archive, s.View().Manifest
	if m == nil || (m == a.checked && a.changes == w.store.changes) {
		return
	}
	a.checked, a.changes = m, w.store.changes
	if w.loss == nil {
		a.started = max(a.started, m.Start.Sequence)
	}
	for hole := range m.Holes() {
		w.violate("S11 %s: neither a row nor the files hold %+v", l.plan.Name, hole)
	}
	for _, row := range m.Rows {
		// A leader that lacks committed batches may also lack the start that passed the row.
		name := tier.NameOf(l.plan.ID, 0, row)
		if !w.store.has(name, row.Size()) && (w.loss == nil || row.ToSequence > l.passed()) {
			w.fail("S11 %s: the object %s of a row is missing", l.plan.Name, name)
		}
	}
}

// remoteBytes returns the size of a shard's rows that end at or before a sequence.
func remoteBytes(s *host.Shard, sequence uint64) (bytes int64) {
	if m := s.View().Manifest; m != nil {
		for _, row := range m.Rows {
			if row.ToSequence <= sequence {
				bytes += row.SegmentBytes
			}
		}
	}
	return bytes
}

// auditArchives waits until each tiered log is uploaded and swept, and checks what was deleted.
func (w *world) auditArchives() bool {
	for _, l := range w.ledgers {
		if !l.plan.tiered {
			continue
		}
		if !w.await("the uploads and the sweep of "+l.plan.Name, l.archiveSettled) {
			return false
		}
		if l.keepsPassedObject() {
			w.replication["unswept late uploads"]++
		}
		if l.archive.deleted > l.passed() {
			w.fail("S11 %s: objects up to sequence %d were deleted, but the committed start is %d", l.plan.Name, l.archive.deleted, l.passed())
		}
	}
	return len(w.found) == 0
}

// keepsPassedObject reports whether the store has a late object that the log's start has passed.
func (l *ledger) keepsPassedObject() bool {
	for listed := range l.archive.late {
		_, err := l.w.store.mem.Stat(storeRoot + "/" + listed)
		if name, ok := tier.ParseName(listed); ok && err == nil && name.To <= l.passed() {
			return true
		}
	}
	return false
}

// archiveSettled reports whether the log's leader has nothing left to upload or to delete.
func (l *ledger) archiveSettled() bool {
	p, s := l.w.leading(l.plan)
	if s == nil || p.loopOf(s).running {
		return false
	}
	l.checkManifest(s)
	v := s.View()
	backlog := p.host.Host().TierStats().BacklogBytes > 0
	objects, err := l.w.store.dir.List(context.Background(), tier.ShardPrefix(l.plan.ID, 0))
	return err == nil && v.Tiered() && !backlog && l.partsSettled(v, objects) && !slices.ContainsFunc(objects, func(o tier.Object) bool {
		name, ok := tier.ParseName(o.Name)
		passed := ok && name.To <= v.Start.Sequence && v.Lineage().Covers(name.Generation, name.To)
		return passed && !l.archive.late[o.Name]
	})
}

// prepareForcedPromotion draws the member of the first log that will survive. Until then the clients work
// at full speed, while it may miss their batches, or the store their segments.
func (w *world) prepareForcedPromotion() {
	if len(w.catalog.snap.Assignments) == 0 || w.now < w.plan.tiering.at {
		return
	}
	survivor := w.nodeNamed(oneOf(w.rng, w.catalog.newest(0).Replication.Members...))
	at := w.now + w.between(500*time.Millisecond, 1500*time.Millisecond)
	w.busyUntil, w.faultsEnd = at, max(w.faultsEnd, at)
	if w.chance(2) {
		for _, peer := range w.nodes {
			peer.cutFrom[survivor] = max(peer.cutFrom[survivor], at)
		}
	} else {
		w.store.downUntil = at
	}
	w.after(at-w.now-time.Microsecond, "fault", func() { w.forcePromotion(survivor) })
}

// forcePromotion wipes all brokers but one, which may lose its oldest files. An operator then promotes it.
// The clients' histories end here; see [loss].
func (w *world) forcePromotion(survivor *node) {
	if survivor.dir == nil {
		return
	}
	c, l, a := w.catalog, w.ledgers[0], w.catalog.newest(0)
	w.logf("all brokers but %s are wiped", survivor.name)
	w.checkHistories(false)
	w.loss = &loss{ledger: l, forced: true}
	for _, n := range w.nodes {
		n.crash(true)
		n.damaged = true
		if n != survivor {
			n.wipe()
		}
	}
	if !w.chance(3) {
		w.loss.holes = true
		survivor.loseOldestSegments(l)
	}
	w.replication["forced promotions"]++
	forced := election.NewView(c.snap.Nodes, nil).Force(a, survivor.name, w.wall())
	c.store(0, election.Start(forced, a.Replication.Members, "", "heal"), "promoting "+survivor.name)
	c.publish()
}

// loseOldestSegments removes some of a shard's segment files, but never the newest checkpoint.
func (n *node) loseOldestSegments(l *ledger) {
	fs, dir := n.disk.mem, n.dir.ShardDir(l.plan.ID, 0)
	segments, err := segmentsIn(fs, dir)
	if err != nil || len(segments) < 2 || !n.disk.complete(segments[len(segments)-1]) {
		return
	}
	for _, name := range segments[:1+n.w.rng.IntN(len(segments)-1)] {
		// The promotion commits these entries, which a later checkpoint repeats.
		_, scanErr := scanSegment(fs, name, l.noteDecision)
		err = errors.Join(err, scanErr, fs.Remove(name))
	}
	n.w.logf("%s loses its oldest segments: %v", n.name, errors.Join(err, fs.SyncDir(dir)))
}

// auditForced reads the log after a forced promotion. Each batch must be the one that was committed, and
// only lost files may have left a hole.
func (w *world) auditForced() {
	l := w.loss.ledger
	if !w.auditArchives() {
		return
	}
	p, s := w.leading(l.plan)
	v := s.View()
	if v.Start.Sequence > l.passed() {
		w.fail("S11 %s: starts at sequence %d after a forced promotion, but the committed start is %d", l.plan.Name, v.Start.Sequence, l.passed())
	}
	for next := max(v.Start.Sequence, l.archive.deleted); next < v.Mark && len(w.found) == 0; {
		var data []byte
		var err error
		p.atomically(func() { data, err = s.Read(w.scratch[:0], next, len(w.scratch)) })
		if gap, ok := errors.AsType[*storage.GapError](err); ok && w.loss.holes && gap.ToSequence > next {
			w.replication["holes"]++
			next = gap.ToSequence
			continue
		}
		if err != nil || len(data) == 0 {
			w.fail("S2 %s: batch %d cannot be read after a forced promotion: %v", l.plan.Name, next, err)
		}
		for ; len(data) > 0; next++ {
			b := batch.Batch(slices.Clone(data[:batch.Batch(data).Size()]))
			data = data[len(b):]
			if was := l.committed[next]; b.Sequence() != next || (was.generation == b.Generation() && was.digest != digest(b)) {
				w.fail("S3 %s: batch %d has changed after a forced promotion", l.plan.Name, next)
			}
		}
	}
}

// hasSegmentAge reports whether a log gets a segment age once it is tiered. Those with the most ticks do, so
// that they reach the number of rows from which segments are uploaded in parts.
func (l *logPlan) hasSegmentAge() bool {
	return l.tiered && l.localMaxAge == 100*time.Millisecond && l.MaxAge == 0
}

// partsSettled reports whether the store has every record of a log with a segment age, and no part that an
// object has replaced.
func (l *ledger) partsSettled(v shard.View, objects []tier.Object) bool {
	if !l.plan.hasSegmentAge() {
		return true
	}
	var parts []tier.Part
	for _, o := range objects {
		p, ok := tier.ParsePart(o.Name)
		if !ok || !v.Lineage().Holds(p.Name.Generation, shard.LogStart{Sequence: p.Name.To, Offset: p.ToOffset}) {
			continue
		}
		if _, replaced := v.Manifest.Row(p.Name.From); replaced {
			if l.archive.late[o.Name] {
				continue
			}
			return false
		}
		parts = append(parts, p)
	}
	stored := max(v.Manifest.End().Offset, v.LocalStart().Offset)
	for _, chain := range tier.Chains(parts) {
		stored = max(stored, chain[len(chain)-1].ToOffset)
	}
	return stored == v.Ceiling
}
