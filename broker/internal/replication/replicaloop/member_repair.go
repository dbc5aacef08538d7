// SPDX-License-Identifier: Apache-2.0

package replicaloop

import (
	"errors"
	"time"

	"margay.dev/broker/internal/disk/repair"
	"margay.dev/broker/internal/replication/clusterstate"
	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
)

// This file connects a member to its [repair.Repairer].

func (m *member) newRepairer() *repair.Repairer {
	return repair.New(repair.Config{
		Shard: m.ref, Node: m.cluster.Node, Options: m.coreLog.opts, Memory: m.coreLog.memory, PieceBytes: shipBytes,
		Log: repairedLog{m.coreLog}, Peers: repairPeers{m.cluster.Network()}, Space: m.store.Space,
		Boot: m.cluster.Boot, Installed: m.pool.metrics.repairedSegments.Inc,
	})
}

// repairedLog implements [repair.Log].
type repairedLog struct{ log *memberLog }

func (x repairedLog) Opened() storage.Log  { return x.log.stored }
func (x repairedLog) Flawed() bool         { return x.log.foundDamage.Load() != nil }
func (x repairedLog) ReadFailed(err error) { _ = x.log.check(err) }

func (x repairedLog) Repaired(file string) {
	l := x.log
	// A reader may have found damage in another file meanwhile, which must stay known.
	if flaw := l.foundDamage.Load(); flaw != nil && flaw.File == file {
		l.foundDamage.CompareAndSwap(flaw, nil)
	}
	l.openDamage, l.repaired = nil, true
	l.openIfDue()
}

// noteRepaired lets the readers of the log try again, if the repairer has just replaced a segment.
func (m *member) noteRepaired() {
	if !m.coreLog.repaired {
		return
	}
	m.coreLog.repaired = false
	m.standby.Due = time.Time{}
	if m.shard != nil {
		m.shard.Repaired()
	}
}

// repairPeers implements [repair.Peers].
type repairPeers struct{ clusterstate.Network }

func (p repairPeers) Send(node string, message *replica.Message) {
	p.Network.Send(p.Outbound(node), message)
}

// damagedSegment returns the segment file that other copies could replace, or "".
func (l *memberLog) damagedSegment() string {
	if l.memory || l.soleMember {
		return ""
	}
	damage := l.foundDamage.Load()
	if l.openDamage != nil {
		damage, _ = errors.AsType[*storage.CorruptError](l.openDamage)
	}
	return repair.SegmentOf(damage)
}

// advanceRepair starts, continues or abandons a repair.
func (m *member) advanceRepair() {
	file := m.coreLog.damagedSegment()
	if m.core.Lost() != "" {
		file = "" // the whole copy will be rebuilt
	}
	m.repair.Advance(file, m.assigned.Replication)
	m.noteRepaired()
}

// reportDamage adds the state of the repair and the check to a heartbeat.
func (m *member) reportDamage(hb *brokerapi.Heartbeat) {
	var damage error
	if flaw := m.coreLog.foundDamage.Load(); flaw != nil {
		damage = flaw
	} else if m.core.Lost() == "" {
		damage = m.coreLog.openDamage
	}
	if damage != nil {
		// A reader may have found the damage after this turn's last look at the repair.
		repairing := m.coreLog.damagedSegment() != "" && !m.repair.Stalled()
		node := m.cluster.Node
		hb.Damaged = []brokerapi.Loss{{
			Shard: m.ref, Node: node, Copy: m.core.Assignment().Replication.Copy(node),
			Reason: m.store.FaultText(damage), Repairing: repairing,
		}}
	}
	for i := range hb.Progress {
		hb.Progress[i].Unchecked = !m.repair.Checked()
	}
}

// PastGap implements [replica.Log].
func (l *memberLog) PastGap(sequence uint64) uint64 {
	if disk, ok := l.stored.(*storage.Disk); ok {
		return disk.PastGap(sequence)
	}
	return sequence
}
