// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"margay.dev/broker/replica"
	"margay.dev/controlplane/election"
	"margay.dev/wire/control"
)

func (w *electorate) Check() error {
	for n := range w.size {
		if err := w.checkBroker(n); err != nil {
			return fmt.Errorf("broker %s: %w", brokerNames[n], err)
		}
	}
	return nil
}

func (w *electorate) checkBroker(n int) error {
	x := &w.brokers[n]
	// An arbitrary catalog may replace a copy before its removal is adopted.
	if set := x.core.Assignment().Replication; !x.harmed && !w.arbitrary && x.core.Lost() != "" && slices.Contains(set.Members, brokerNames[n]) {
		return fmt.Errorf("S11: a member lost its healthy copy: %s", x.core.Lost())
	}
	for i, c := range w.committed {
		switch sequence := uint64(i); {
		case sequence < x.disk.start || (sequence < x.disk.flushed && x.disk.at(sequence) == c.entry):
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
	case x.core.Generation() < slices.Max(w.led):
		return fmt.Errorf("S6: generation %d holds a lease after generation %d got its leader", x.core.Generation(), slices.Max(w.led))
	}
	return nil
}

// serves reports whether a broker would respond to a read.
func (w *electorate) serves(n int) bool {
	return w.brokers[n].core.Established() && w.now < w.brokers[n].leaseEnd
}

func (w *electorate) leaseEnd(n int) time.Duration {
	core := w.brokers[n].core
	if !core.Leading() {
		return 0
	}
	set, ends := core.Assignment().Replication, make([]time.Duration, 0, most)
	for peer := range w.size {
		if peer != n && set.Counts(brokerNames[peer]) {
			ends = append(ends, w.sessions[n][peer].leases.Until(control.ShardRef{}, core.Generation()))
		}
	}
	return replica.Quorum(ends, set.Majority())
}

// leader returns a broker that serves, or -1.
func (w *electorate) leader() int {
	for n := range w.size {
		if w.serves(n) {
			return n
		}
	}
	return -1
}

// hasMajority reports whether most copies of the newest replica set are intact.
func (w *electorate) hasMajority() bool {
	newest := slices.MaxFunc(w.brokers[:w.size], func(x, y broker) int { return x.record.Assignment.Compare(y.record.Assignment) })
	set, intact := newest.record.Assignment.Replication, 0
	for _, node := range set.Members {
		if x := &w.brokers[brokerIndex(node)]; !x.harmed && x.core.Lost() == "" {
			intact++
		}
	}
	return intact >= set.Majority()
}

// Finish ends the faults. The replicas must elect a leader without the control plane. With it, any
// move must then complete, and a new write must reach every replica.
func (w *electorate) Finish() error {
	for n := range w.size {
		if w.waits(n) {
			w.readCatalog(n)
		}
	}
	w.divide(0)
	if !w.run(15*time.Second, func() bool { return w.leader() >= 0 }) && w.hasMajority() {
		return errors.New("liveness: the replicas elect no leader")
	}
	before := w.writes
	for range 60 {
		if w.arbitrary || !w.hasMajority() {
			return nil
		}
		w.finishRound()
		if w.converged() && w.committed[len(w.committed)-1].value > before {
			return nil
		}
	}
	return fmt.Errorf("liveness: no write reaches all replicas; the catalog has %+v", *w.catalog.Replication)
}

func (w *electorate) finishRound() {
	for n := range w.size {
		w.report(n)
		if w.readCatalog(n); w.mayDelete(n) {
			w.deleteCopy(n)
		}
		if core := w.brokers[n].core; !core.Established() {
			continue
		} else if successor := core.Successor(w.env(n)); successor != "" {
			core.HandOver(w.env(n), successor, "handed over")
			w.advance(n)
			continue
		}
		w.write(n)
		w.flush(n)
	}
	if set := w.catalog.Replication; set.Move == nil && len(set.Lost) > 0 {
		w.store(election.Start(w.catalog, set.Members, "", "heal"))
	}
	w.run(time.Second/2, func() bool { return false })
}

func (w *electorate) converged() bool {
	n, set := w.leader(), w.catalog.Replication
	return n >= 0 && w.brokers[n].record.Assignment.Compare(w.catalog) == 0 && set.Move == nil && len(set.Retired) == 0 &&
		!slices.ContainsFunc(set.Members, func(node string) bool {
			return w.brokers[brokerIndex(node)].disk.flushed != uint64(len(w.committed))
		})
}
