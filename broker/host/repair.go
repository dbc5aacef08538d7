// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"time"

	"margay.dev/broker/internal/repair"
	"margay.dev/broker/replica"
	"margay.dev/storage"
	"margay.dev/wire/control"
)

// This file connects a replica to its [repair.Repairer].

func (r *Replica) newRepairer() *repair.Repairer {
	return repair.New(repair.Config{
		Shard: r.Ref, Node: r.node, Options: r.log.opts, Memory: r.log.memory, PieceBytes: shipBytes,
		Log: repairedLog{&r.log}, Peers: repairPeers{network{r.cluster}}, Space: r.store.space,
		Boot: r.cluster.cfg.Boot, Installed: r.store.metrics.repairedSegments.Inc,
	})
}

// repairedLog implements [repair.Log].
type repairedLog struct{ log *replicaLog }

func (x repairedLog) Opened() storage.Log  { return x.log.disk }
func (x repairedLog) Flawed() bool         { return x.log.flaw.Load() != nil }
func (x repairedLog) ReadFailed(err error) { _ = x.log.check(err) }

func (x repairedLog) Repaired(file string) {
	l := x.log
	// A reader may have found damage in another file meanwhile, which must stay known.
	if flaw := l.flaw.Load(); flaw != nil && flaw.File == file {
		l.flaw.CompareAndSwap(flaw, nil)
	}
	l.damaged, l.repaired = nil, true
	l.openIfDue()
}

// noteRepaired lets the readers of the log try again, if the repairer has just replaced a segment.
func (r *Replica) noteRepaired() {
	if !r.log.repaired {
		return
	}
	r.log.repaired = false
	r.standby.Due = time.Time{}
	if r.leader != nil {
		r.leader.log.Repaired()
	}
}

// repairPeers implements [repair.Peers].
type repairPeers struct{ network }

func (p repairPeers) Send(node string, m *replica.Message) { p.network.Send(p.Outbound(node), m) }

func (p repairPeers) CanFetch(node string) (connected, can bool) {
	p.c.mu.Lock()
	defer p.c.mu.Unlock()
	s := p.c.peers.Outbound(node)
	return s != nil, s != nil && s.CanFetch()
}

func (p repairPeers) Supplying(node string, ref Ref) bool {
	p.c.mu.Lock()
	defer p.c.mu.Unlock()
	return p.c.peers.Peer(node).Supplying(ref)
}

// damagedSegment returns the segment file that other copies could replace, or "".
func (l *replicaLog) damagedSegment() string {
	if l.memory || l.alone {
		return ""
	}
	damage := l.flaw.Load()
	if l.damaged != nil {
		damage, _ = errors.AsType[*storage.CorruptError](l.damaged)
	}
	return repair.SegmentOf(damage)
}

// advanceRepair starts, continues or abandons a repair.
func (r *Replica) advanceRepair() {
	file := r.log.damagedSegment()
	if r.core.Lost() != "" {
		file = "" // the whole copy will be rebuilt
	}
	r.repair.Advance(file, r.assigned.Replication)
	r.noteRepaired()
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
		repairing := r.log.damagedSegment() != "" && !r.repair.Stalled()
		node := r.node
		hb.Damaged = []control.Loss{{
			Shard: r.Ref, Node: node, Copy: r.core.Assignment().Replication.Copy(node),
			Reason: r.store.faultText(damage), Repairing: repairing,
		}}
	}
	for i := range hb.Progress {
		hb.Progress[i].Unchecked = !r.repair.Checked()
	}
}

// PastGap implements [replica.Gaps].
func (l *replicaLog) PastGap(sequence uint64) uint64 {
	if disk, ok := l.disk.(*storage.Disk); ok {
		return disk.PastGap(sequence)
	}
	return sequence
}
