// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"hash/crc32"
	"slices"

	"margay.dev/broker/host"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
)

// This file holds the checks that compare the brokers of a cluster with each other.

// serves records that the replica's shard holds a lease and may respond to clients.
func (l *loop) serves(s *host.Shard) {
	if l.shard != s {
		l.release()
		l.shard = s
		l.ledger.opened(s)
	}
	w, v := l.p.w, s.View()
	if named := w.catalog.named[s.Ref]; v.Generation < named {
		w.violate("S6 %s: %s holds a lease for generation %d after generation %d got its leader",
			l.ledger.plan.Name, l.p.node.name, v.Generation, named)
	}
	if v.Ceiling < l.ledger.tip {
		w.violate("S4 %s: %s serves up to offset %d, but %d was visible before",
			l.ledger.plan.Name, l.p.node.name, v.Ceiling, l.ledger.tip)
	}
}

// compare checks that the replica's batches below mark equal those that any replica has committed.
func (l *loop) compare(mark uint64) {
	log, _ := l.replica.Inspect()
	if log == nil || l.compared >= mark {
		return
	}
	w := l.p.w
	for l.compared = max(l.compared, log.State().StartSequence); l.compared < mark; {
		data, err := log.ReadTo(w.scratch[:0], l.compared, mark, len(w.scratch))
		if err != nil || len(data) == 0 {
			return // an injected fault; the next turn tries again
		}
		for ; len(data) > 0; l.compared++ {
			size := batch.Batch(data).Size()
			l.ledger.noteCommitted(l.p.node, data[:size])
			data = data[size:]
		}
	}
}

// committedBatch identifies a batch that a replica has committed.
type committedBatch struct {
	generation uint64
	digest     uint32
}

// noteCommitted records a batch that is committed on a node.
func (l *ledger) noteCommitted(n *node, b batch.Batch) {
	sum := committedBatch{b.Generation(), digest(b)}
	if other, ok := l.committed[b.Sequence()]; ok {
		if other != sum {
			l.w.violate("S3 %s: committed batch %d differs on %s", l.plan.Name, b.Sequence(), n.name)
			l.noteDecision(b) // after a loss, the run continues in another history
		}
		return
	}
	l.committed[b.Sequence()] = sum
	l.checkFormat(b)
	l.noteDecision(b)
	if b.Sequence() >= l.tail.Length {
		l.tail = brokerapi.Position{Generation: b.Generation(), Length: b.Sequence() + 1}
	}
}

// digest hashes a batch after clearing the flushed length, which each replica sets for itself.
func digest(b batch.Batch) uint32 {
	b.Assign(batch.Assigned{
		Sequence: b.Sequence(), BaseOffset: b.BaseOffset(), Generation: b.Generation(), AppendTime: b.AppendTime(), Origin: b.Origin(),
	})
	return crc32.ChecksumIEEE(b)
}

// auditReplicas waits for every replica to catch up with its leader, and compares all it holds.
func (w *world) auditReplicas() bool {
	for _, n := range w.nodes {
		for _, l := range slices.Clone(n.proc.loops) {
			if l.replica == nil {
				continue
			}
			mark := l.ledger.mark
			if w.loss != nil {
				mark = 0
			}
			if !w.await(fmt.Sprintf("%s to catch up on %s", n.name, l.ledger.plan.Name), func() bool {
				log, _ := l.replica.Inspect()
				if gone := l.ended || l.p.dead; gone || l.running || log == nil {
					return gone
				}
				// A copy that lost its oldest segment is replaced only once the others have caught up.
				incomplete := n.damaged && w.loss == nil && log.State().StartSequence > l.ledger.decidedLocally()
				return log.State().Length >= mark && log.State().Generation >= l.ledger.gen && !incomplete
			}) {
				return false
			}
			if l.p.dead { // a peer has just proved that its directory was rolled back
				return w.settle(quiet) && w.auditReplicas()
			}
			if !l.ledger.plan.durable() { // the last power cut may still replace the rest
				_, mark = l.replica.Inspect()
			}
			l.compared = 0
			if l.compare(mark); l.compared < mark && !n.damaged {
				w.violate("S2 %s: %s cannot read committed batch %d", l.ledger.plan.Name, n.name, l.compared)
			}
			if log, _ := l.replica.Inspect(); log != nil && !l.ended {
				l.ledger.checkDecided(n, log.State().StartSequence, l.ledger.decidedLocally())
			}
		}
	}
	return len(w.found) == 0
}
