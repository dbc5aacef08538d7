// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"margay.dev/broker/replica"
	"margay.dev/wire/control"
)

func (w *world) Check() error {
	for n := range size {
		if err := w.checkNode(n); err != nil {
			return fmt.Errorf("node %s: %w", names[n], err)
		}
	}
	return nil
}

func (w *world) checkNode(n int) error {
	x := &w.nodes[n]
	if !x.wiped && (len(w.report(n).Losses) > 0 || slices.Contains(w.assigned.Replication.Lost, names[n])) {
		return fmt.Errorf("a healthy copy was declared lost: %q", x.core.Lost())
	}
	for i, c := range w.committed {
		switch sequence := uint64(i); {
		case sequence < x.disk.start || sequence < x.disk.flushed && x.disk.at(sequence) == c.entry:
		case sequence < x.core.Mark():
			return fmt.Errorf("S3: batch %d is below the mark but differs or is not flushed", i)
		case x.core.Leading() && x.core.Generation() >= c.by:
			return fmt.Errorf("S2: the leader lacks committed batch %d", i)
		}
	}
	switch {
	case !w.serves(n):
	case x.core.Mark() < uint64(len(w.committed)):
		return fmt.Errorf("S4: the leader serves %d of %d committed batches", x.core.Mark(), len(w.committed))
	case x.core.Generation() < w.named:
		return fmt.Errorf("S6: generation %d holds a lease after generation %d got its leader", x.core.Generation(), w.named)
	}
	return nil
}

// serves reports whether a node would respond to a read.
func (w *world) serves(n int) bool {
	return w.nodes[n].core.Established() && w.now < max(w.nodes[n].leaseEnd, w.leaseEnd(n))
}

func (w *world) leaseEnd(n int) time.Duration {
	x := &w.nodes[n]
	ends := make([]time.Duration, 0, size)
	for peer := range size {
		if peer != n && x.assigned.Replication.Counts(names[peer]) {
			ends = append(ends, w.sessions[n][peer].leases.Until(control.ShardRef{}, x.core.Generation()))
		}
	}
	return replica.Quorum(ends, x.assigned.Replication.Majority())
}

// Finish runs without faults until any move is complete and a new write is on every intact replica.
func (w *world) Finish() error {
	before := w.writes
	for range 60 {
		w.tick()
		for n := range size {
			w.readFeed(n)
			if w.nodeCan(deleteCopy, n) {
				w.move(deleteCopy, n)
			}
			w.sendHeartbeat(n)
		}
		for n := range size {
			if w.nodes[n].core.Established() {
				w.write(n, 0)
				w.flush(n)
			}
			w.catchUp(n, (n+1)%size)
			w.catchUp(n, (n+2)%size)
			if w.nodeCan(handOver, n) {
				w.move(handOver, n)
			}
		}
		if err := w.Check(); err != nil {
			return err
		}
		if w.converged() && w.committed[len(w.committed)-1].value > before {
			return nil
		}
	}
	return errors.New("liveness: no write reaches all replicas after the faults have stopped")
}

func (w *world) converged() bool {
	set := w.assigned.Replication
	return w.assigned.Leader != "" && w.serves(index(w.assigned.Leader)) && set.Move == nil && len(set.Retired) == 0 &&
		!slices.ContainsFunc(names, func(n string) bool {
			return set.Counts(n) && w.nodes[index(n)].disk.flushed != uint64(len(w.committed))
		})
}
