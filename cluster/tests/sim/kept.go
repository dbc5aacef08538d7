// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"bytes"
	"maps"
	"path"
	"slices"

	"margay.dev/internal/brokerapi"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

// This file checks the one case in which guarantee F1 lets a log lose committed batches: a copy
// that was silently rolled back and a lagging one elect a leader while the intact copies are
// unreachable. The batches must then stay in lost/ on a broker that held them.

const lostDir = dataDir + "/lost"

// ballot is the result of an election.
type ballot struct {
	generation uint64
	elected    brokerapi.Position // the leader's vote
	rolledBack bool               // a voter's copy was silently rolled back
}

// checkBallot checks that a leader was elected with every batch that is committed.
func (l *ledger) checkBallot(b ballot) {
	w := l.w
	if w.loss != nil || b.elected.Compare(l.tail) >= 0 {
		return
	}
	if !b.rolledBack {
		w.violate("F2 %s: generation %d got a leader at %+v, but %+v was committed", l.plan.Name, b.generation, b.elected, l.tail)
		return
	}
	w.logf("%s: a rolled-back copy helped to elect a leader at %+v, but %+v was committed", l.plan.Name, b.elected, l.tail)
	w.checkHistories(false)
	w.replication["elections after a silent rollback"]++
	w.loss = &loss{ledger: l, generation: b.generation, missing: map[uint64]uint32{}}
	for sequence, c := range l.committed {
		end := brokerapi.Position{Generation: c.generation, Length: sequence + 1}
		if end.Compare(b.elected) > 0 && sequence >= l.decidedLocally() {
			w.loss.missing[sequence] = c.digest
		}
	}
}

// loss lists the committed batches that an elected leader lacks. The clients' histories end at that
// election, and the rest of the run only checks that the batches are kept.
type loss struct {
	ledger     *ledger
	generation uint64            // generation of that leader
	missing    map[uint64]uint32 // digests by sequence
	forced     bool              // an operator has accepted the loss, so that nothing must be kept
	holes      bool              // the promoted copy may lack its oldest files
}

func (x *loss) found(b batch.Batch) {
	if sum, ok := x.missing[b.Sequence()]; ok && sum == digest(slices.Clone(b)) {
		delete(x.missing, b.Sequence())
	}
}

// searchLog looks for the missing batches in the log of a later leader.
func (x *loss) searchLog(l *loop) {
	if l.ledger != x.ledger || l.shard.View().Generation < x.generation || l.searched == l.shard {
		return
	}
	l.searched = l.shard
	_ = x.searchFiles(l.p.node.disk.mem, l.p.node.dir.ShardDir(x.ledger.plan.ID, 0)) // auditLoss reports the rest
}

// searchFiles looks for the missing batches in every segment file below dir.
func (x *loss) searchFiles(fs vfs.FS, dir string) error {
	names, err := fs.List(dir)
	for _, name := range names {
		if err != nil {
			break
		}
		file := path.Join(dir, name)
		if _, suffix, ok := segment.ParseName(name); ok && suffix == segment.Suffix {
			_, err = scanSegment(fs, file, x.found)
		} else if info, statErr := fs.Stat(file); statErr == nil && info.Dir {
			err = x.searchFiles(fs, file)
		}
	}
	return err
}

// scanSegment calls visit, if it is not nil, with each intact batch of a segment file.
func scanSegment(fs vfs.FS, name string, visit func(batch.Batch)) (segment.Scan, error) {
	data, err := vfs.ReadFile(fs, name, maxFile)
	if err != nil {
		return segment.Scan{}, err
	}
	var o segment.Options
	if o.Base, _, _ = segment.ParseName(path.Base(name)); visit != nil {
		o.Visit = func(b batch.Batch, _ int64) error {
			visit(b)
			return nil
		}
		o.Beyond = o.Visit
	}
	return segment.Read(bytes.NewReader(data), int64(len(data)), o)
}

// auditLoss waits until every replica has caught up, cuts the power, and looks for the missing
// batches in lost/.
func (w *world) auditLoss() {
	x := w.loss
	if !w.settle(quiet) || !w.auditReplicas() {
		return
	}
	if x.forced {
		w.auditForced()
		return
	}
	w.blackout()
	for _, n := range w.nodes {
		_ = x.searchFiles(n.disk.mem, lostDir) // most have no such directory
	}
	if len(x.missing) > 0 {
		w.fail("S11 %s: the committed batches %v are neither in the log nor in lost/", x.ledger.plan.Name, slices.Sorted(maps.Keys(x.missing)))
	}
}
