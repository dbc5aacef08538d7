// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"margay.dev/broker/replica"
	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

const (
	fetchTimeout   = 2 * time.Second  // before the next peer is asked
	repairPatience = 15 * time.Second // without progress, before the copy may be replaced as a whole
	repairRetry    = time.Second      // after a failure, or while no peer can be asked
	// A segment that is damaged again after maxRepeats repairs, each within repeatWindow of the one
	// before, counts as beyond repair.
	maxRepeats   = 3
	repeatWindow = time.Minute
)

// healing is a replica's search for damage, and its repair.
type healing struct {
	check  logCheck
	repair repair
}

// repair replaces a replica's damaged sealed segment with the batches of other copies:
//
//  1. A read, the scrub or the opening of the log finds the damage. The replica reports it as being
//     repaired, so the control plane keeps the copy.
//  2. The replica fetches the segment piece by piece. If a peer cannot supply a piece, it asks the
//     next. If the peers are damaged at that batch, it uses its own.
//  3. It installs the new file, and then checks the rest of its log.
//
// If no copy supplies a piece, the repair is stalled. The control plane may then replace the whole
// copy. Until it does, the replica keeps trying. The replica's goroutine owns the repair.
type repair struct {
	file     string // the damaged file, or "" if there is nothing to repair
	job      *storage.Replacement
	stalled  bool
	due      time.Duration // of the next step, on the lease clock
	progress time.Duration // when the last piece arrived

	peer    string                    // the last one asked
	pending bool                      // it has yet to reply
	refused map[string]replica.Reason // for the wanted piece

	last    string // the file that was repaired last
	lastAt  time.Duration
	repeats int
}

// fetcher is implemented by a [Link] that knows whether its peer announced [replica.Fetch].
type fetcher interface{ CanFetch() bool }

// canFetch reports whether node is connected, and whether it takes part in repairs.
func (c *Cluster) canFetch(node string) (connected, can bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.peers[node]
	if p == nil || p.outbound == nil {
		return false, false
	}
	f, ok := p.outbound.link.(fetcher)
	return true, ok && f.CanFetch()
}

// damagedSegment returns the segment file in which the log is damaged, or "".
func (l *replicaLog) damagedSegment() string {
	damage := l.flaw.Load()
	if l.damaged != nil {
		damage, _ = errors.AsType[*storage.CorruptError](l.damaged)
	}
	if damage == nil || l.memory || l.alone {
		return ""
	}
	if _, suffix, ok := segment.ParseName(path.Base(damage.File)); !ok || suffix != segment.Suffix {
		return ""
	}
	return damage.File
}

// reportDamage adds the state of the repair and the check to a heartbeat.
func (r *Replica) reportDamage(hb *control.Heartbeat) {
	var damage error
	if flaw := r.log.flaw.Load(); flaw != nil {
		damage = flaw
	} else if r.core.Lost() == "" {
		damage = r.log.damaged
	}
	if damage != nil {
		// A reader may have found the damage after this turn's last look at the repair.
		repairing := r.log.damagedSegment() != "" && !r.repair.stalled
		node := r.node
		hb.Damaged = []control.Loss{{
			Shard: r.Ref, Node: node, Copy: r.core.Assignment().Replication.Copy(node),
			Reason: r.store.faultText(damage), Repairing: repairing,
		}}
	}
	for i := range hb.Progress {
		hb.Progress[i].Unchecked = !r.check.passed()
	}
}

// awaitsRepair reports whether a log that cannot be opened should stay in the replica set. If the
// repair stalls, the control plane excludes the copy once the others can do without it. It cannot do
// that in a set of two.
func (r *Replica) awaitsRepair() bool {
	p := &r.repair
	return p.job != nil && (!p.stalled || len(r.assigned.Replication.Members) > 2)
}

// advanceRepair starts, continues or abandons a repair.
func (r *Replica) advanceRepair() {
	p, file := &r.repair, r.log.damagedSegment()
	if r.core.Lost() != "" {
		file = ""
	}
	if file == "" && p.file == "" {
		return
	}
	now := r.cluster.cfg.Boot()
	// Readers may report several segments in turn, so a repair in progress is finished first.
	if file == "" || file != p.file && (p.job == nil || p.stalled) {
		p.closeJob()
		if p.file = file; file == "" {
			p.stalled, p.due = false, 0
		}
	}
	if p.file == "" || now < p.due {
		return
	}
	var err error
	if p.job == nil {
		base, _, _ := segment.ParseName(path.Base(p.file))
		err = r.startRepair(now, base)
	}
	if err == nil {
		err = r.fetch(now)
	}
	r.failRepair(now, err)
}

func (p *repair) closeJob() {
	if p.job != nil {
		p.job.Close()
	}
	p.job, p.pending, p.refused = nil, false, nil
}

func (r *Replica) startRepair(now time.Duration, base uint64) (err error) {
	p, l := &r.repair, &r.log
	switch {
	case p.file == p.last && p.repeats >= maxRepeats && now < p.lastAt+repeatWindow:
		return errors.New("the damage returns after each repair")
	case l.disk != nil && base < l.State().Start:
		return errors.New("the segment lies before the start of the open log")
	}
	p.job, err = storage.NewReplacement(l.opts, base)
	p.progress, p.refused = now, map[string]replica.Reason{}
	return err
}

// failRepair discards the replacement if err is not nil.
func (r *Replica) failRepair(now time.Duration, err error) {
	if err == nil {
		return
	}
	p := &r.repair
	if p.due = now + repairRetry; p.job != nil {
		p.due = now + repairPatience // the next attempt fetches the segment again
	}
	p.closeJob()
	r.stallRepair(err)
}

func (r *Replica) stallRepair(why error) {
	if p := &r.repair; !p.stalled {
		p.stalled = true
		r.log.opts.Logger.Warn("cannot repair a damaged segment from other replicas", "shard", r.Ref.Shard, "file", p.file, "error", why)
	}
}

// fetch asks a peer for the next piece.
func (r *Replica) fetch(now time.Duration) error {
	p, c := &r.repair, r.cluster
	sources, connected, absent := r.repairSources()
	if connected == 0 && absent > 0 {
		p.progress = now // the copy could not be rebuilt either
	} else if now >= p.progress+repairPatience {
		r.stallRepair(fmt.Errorf("no replica has supplied the next batch for %s", repairPatience))
	}
	want := p.job.Wanted()
	if len(sources) == 0 {
		// Peers come first, because only they are checked against the anchor: the local file could be
		// an outdated one.
		if p.peerIsDamaged() {
			if own, err := storage.ReadPiece(r.log.opts, want, 1); err == nil {
				return r.addPiece(now, own)
			}
		}
		if absent == 0 {
			r.stallRepair(fmt.Errorf("no replica can supply batch %d", want.Sequence))
		}
		clear(p.refused)
		p.due = now + repairRetry
		return nil
	}
	i := slices.Index(sources, p.peer)
	if p.pending || i < 0 {
		i = (i + 1) % len(sources)
	}
	p.peer, p.pending, p.due = sources[i], true, now+fetchTimeout
	m := &replica.Message{
		Kind: replica.Fetch, Shard: r.Ref, Start: want.Base, Received: uint64(want.Position), Mark: want.Anchor, Generation: want.Generation,
	}
	m.Position.Length = want.Sequence
	network{c}.Send(network{c}.Outbound(p.peer), m) // repeated after fetchTimeout
	return nil
}

// repairSources returns the peers that may have the wanted piece, and counts the connected and the
// absent holders of a copy.
func (r *Replica) repairSources() (sources []string, connected, absent int) {
	set := r.assigned.Replication
	for _, node := range append(slices.Clone(set.Members), set.Learner) {
		if node == "" || node == r.node || !set.Holds(node) {
			continue
		}
		up, can := r.cluster.canFetch(node)
		if !up {
			absent++
			continue
		}
		if connected++; can && r.repair.refused[node] == 0 {
			sources = append(sources, node)
		}
	}
	return sources, connected, absent
}

// peerIsDamaged reports whether a peer has the segment, but cannot read the wanted piece.
func (p *repair) peerIsDamaged() bool {
	for _, reason := range p.refused {
		if reason == replica.DiskError {
			return true
		}
	}
	return false
}

// pieceOf returns the piece that a [replica.Fetch] or [replica.Supply] names.
func pieceOf(m *replica.Message) storage.Piece {
	return storage.Piece{Base: m.Start, Sequence: m.Position.Length, Position: int64(m.Received), Anchor: m.Mark, Generation: m.Generation}
}

// receiveRepair handles a message if it belongs to a repair, and reports whether it does.
func (r *Replica) receiveRepair(now time.Duration, from string, m *replica.Message) bool {
	p := &r.repair
	switch {
	case m.Kind == replica.Fetch:
		r.supply(from, m)
	case m.Kind != replica.Supply:
		return false
	case p.job == nil || pieceOf(m) != p.job.Wanted(): // a late reply
	case m.Reason != 0:
		p.refused[from], p.pending, p.due = m.Reason, false, now
	default:
		p.peer = from
		r.failRepair(now, r.addPiece(now, m.Batches))
	}
	return true
}

// supply replies to a fetch. It does so on this broker's own session, whose data lane does not delay
// leases. A damaged copy supplies its intact parts, even if its log cannot be opened.
func (r *Replica) supply(to string, fetch *replica.Message) {
	c, l := r.cluster, &r.log
	if _, can := c.canFetch(to); !can {
		return
	}
	reply, err := *fetch, storage.ErrNotHeld
	if !l.memory {
		reply.Batches, err = storage.ReadPiece(l.opts, pieceOf(fetch), shipBytes)
	}
	reply.Kind, reply.Reason = replica.Supply, 0
	if _, damaged := errors.AsType[*storage.CorruptError](err); damaged {
		reply.Reason = replica.DiskError
		r.check.start(l) // a peer's position is no proof of damage
	} else if err != nil {
		reply.Reason = replica.Gap
	}
	network{c}.Send(network{c}.Outbound(to), &reply) // the peer asks again
}

// addPiece writes the wanted batches, and installs the segment once it is complete.
func (r *Replica) addPiece(now time.Duration, batches []batch.Batch) error {
	p, l := &r.repair, &r.log
	if r.store.space.Exhausted() {
		return storage.ErrFull
	}
	if err := p.job.Add(batches); err != nil {
		return err
	}
	size := (&replica.Message{Batches: batches}).Bytes()
	r.store.space.Wrote(int64(size))
	clear(p.refused)
	p.pending, p.progress, p.due = false, now, r.env.Pace(size)
	if !p.job.Complete() {
		return nil
	}
	disk, _ := l.disk.(*storage.Disk)
	if err := p.job.Install(disk); err != nil {
		return err
	}
	r.store.metrics.repairedSegments.Inc()
	l.opts.Logger.Warn("replaced a damaged segment with the batches of other replicas", "shard", r.Ref.Shard, "file", segment.Name(p.job.Wanted().Base))
	next, missing := p.job.Missing()
	if p.closeJob(); missing {
		return r.startRepair(now, next)
	}
	r.finishRepair(now)
	return nil
}

func (r *Replica) finishRepair(now time.Duration) {
	p, l := &r.repair, &r.log
	if p.file != p.last || now >= p.lastAt+repeatWindow {
		p.repeats = 0
	}
	if flaw := l.flaw.Load(); flaw != nil && flaw.File == p.file {
		l.flaw.CompareAndSwap(flaw, nil)
	}
	p.last, p.lastAt, p.repeats, p.file, p.stalled = p.file, now, p.repeats+1, "", false
	l.damaged, r.standby.due = nil, time.Time{}
	if r.leader != nil {
		r.leader.log.repaired()
	}
	l.openIfDue()
	r.check.start(l) // a disk that damaged one segment may have damaged more
}
