// SPDX-License-Identifier: Apache-2.0

package lineage

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"sync"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
	"margay.dev/storage/vfs"
)

// Witness is a broker's part in detecting a data directory that was rolled back to a snapshot:
//
//  1. While a broker writes, it raises a counter each second, flushes it, and then sends it in pings.
//  2. Its peers store the last count that they have seen.
//  3. A run announces the count that it found at start, as a suffix of its StartID.
//  4. A peer that has seen a higher count from an earlier run ignores the broker and reports that in
//     its pongs. The broker then takes a new disk id and stops, so its copies no longer count.
//
// A rollback that no reachable peer has witnessed looks like a restart.
//
// A Witness is safe for concurrent use. Only [Witness.Save] and [Witness.Disown] wait for the disk, and
// they hold no lock meanwhile.
type Witness struct {
	dir *storage.Dir
	run brokerapi.Incarnation

	mu      sync.Mutex
	counts  writeCounts // Own is durable
	unknown bool        // the file was damaged, so peers may have seen any count
	unsaved bool        // the file must be written even if the broker has not written
	saving  bool        // a write of the file is in flight
	writes  uint64      // the argument of the Save that last raised Own
	proof   error       // why this directory is known to be rolled back, or nil
}

// OpenWitness reads the counts in dir, for the given run of this broker.
func OpenWitness(dir *storage.Dir, run brokerapi.Incarnation) *Witness {
	counts, ok := readCounts(dir)
	return &Witness{dir: dir, run: run, counts: counts, unknown: !ok}
}

// Count returns the count to send in pings. It is durable: a peer that saw a count that a power cut
// could undo would take the restart for a rollback.
func (w *Witness) Count() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.counts.Own
}

// SawPing records the count in a ping from a run of a peer.
func (w *Witness) SawPing(node string, run brokerapi.Incarnation, count uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	old := w.counts.Peers[node]
	if old.Count != count || (count > 0 && old.Disk != run.Disk) {
		w.counts.Peers[node] = peerCount{run.Disk, run.StartID, count}
		w.unsaved = true
	}
}

// Missed returns the count that an earlier run of a peer reached, if the given run started below it.
// Otherwise it returns zero.
func (w *Witness) Missed(node string, run brokerapi.Incarnation) uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	seen := w.counts.Peers[node]
	count, announced := countAtStart(run)
	// Another disk counts from zero, and a run that reconnects is past the count that it started with.
	earlierRun := seen.Disk == run.Disk && seen.StartID != run.StartID
	if announced && earlierRun && count < seen.Count {
		return seen.Count
	}
	return 0
}

// Accuse handles a peer's report that an earlier run on this directory reached a count. It reports
// whether that is the first proof of a rollback.
func (w *Witness) Accuse(peer string, count uint64) (proved bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	own, announced := countAtStart(w.run)
	if !announced || count <= own || w.proof != nil {
		return false
	}
	w.proof = fmt.Errorf("%w: its write counter is %d, but %s has seen %d", ErrRolledBack, own, peer, count)
	return true
}

// Proof returns an error that matches [ErrRolledBack] if a rollback is known, and otherwise nil.
func (w *Witness) Proof() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.proof
}

// Disown gives a directory that was rolled back a new disk id. It returns the error that ends the run,
// or nil if no rollback is known.
func (w *Witness) Disown() error {
	proof := w.Proof()
	if proof == nil {
		return nil
	}
	if err := w.dir.RenewDisk(); err != nil {
		return errors.Join(proof, err)
	}
	return fmt.Errorf("%w; start the broker again to rebuild its copies, which are kept in lost/", proof)
}

// Touch makes the next [Witness.Save] write the file even if nothing has changed.
func (w *Witness) Touch() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unsaved = true
}

// Save raises the counter if writes, the number of the broker's writes so far, has changed since the
// last call. It also saves the peers' counts. A failure only delays detection.
func (w *Witness) Save(writes uint64, wall time.Time) {
	next, due := w.beginSave(writes, wall)
	if !due {
		return
	}
	next.Checksum = next.checksum()
	err := vfs.WriteFile(w.dir.FS(), path.Join(w.dir.Path(), countsName), append(next.encode(), '\n'))

	w.mu.Lock()
	defer w.mu.Unlock()
	w.saving = false
	if err != nil {
		w.unsaved = true
		return
	}
	w.counts.Own = next.Own // only now may pings carry it
	w.writes = writes
	w.unknown = false
}

// beginSave returns the counts to write, if a write is due.
func (w *Witness) beginSave(writes uint64, wall time.Time) (next writeCounts, due bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	wrote := writes != w.writes
	switch {
	case w.saving:
		return next, false
	case w.proof != nil:
		return next, false // a higher count could hide the rollback from the next run's peers
	case !wrote && !w.unsaved:
		return next, false
	}
	w.saving = true
	w.unsaved = false
	next = writeCounts{Own: w.counts.Own, Peers: maps.Clone(w.counts.Peers)}
	if w.unknown { // the time exceeds any count that was reached by one step a second
		next.Own = uint64(max(wall.UnixMilli(), 0))
	} else if wrote {
		next.Own++
	}
	return next, true
}
