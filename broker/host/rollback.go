// SPDX-License-Identifier: Apache-2.0

package host

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"path"
	"strconv"
	"strings"

	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
)

// This file detects a data directory that was rolled back to a snapshot, without the control plane:
//
//  1. While a broker writes, it raises a counter each second, flushes it, and then sends it in pings.
//  2. Its peers store the last count that they have seen.
//  3. A run announces the count that it found at start, as a suffix of its StartID.
//  4. A peer that has seen a higher count from an earlier run ignores the broker and reports that in
//     its pongs. The broker then takes a new disk id and stops, so its copies no longer count.
//
// A rollback that no reachable peer has witnessed looks like a restart.

const (
	countsName    = "writes.json"
	maxCountsFile = 1 << 20
	countPrefix   = "+"
)

// ErrRolledBack ends [Host.Run] if a peer proves that the data directory has lost flushed writes.
var ErrRolledBack = errors.New("the data directory was restored from an older snapshot")

// writeCounts is the content of the counts file.
type writeCounts struct {
	Own      uint64               `json:"own"`
	Peers    map[string]peerCount `json:"peers"`
	Checksum uint32               `json:"checksum"` // of the JSON with a zero checksum
}

// peerCount is the last count received from a run of a peer.
type peerCount struct {
	Disk    string `json:"disk"`
	StartID string `json:"start_id"`
	Count   uint64 `json:"count"`
}

func (w writeCounts) encode() []byte {
	data, err := json.Marshal(w)
	if err != nil {
		panic(err) // strings and integers always encode
	}
	return data
}

func (w writeCounts) checksum() uint32 {
	w.Checksum = 0
	return crc32.ChecksumIEEE(w.encode())
}

// readCounts returns the saved counts. It reports false if the file exists and cannot be used.
func readCounts(dir *storage.Dir) (w writeCounts, ok bool) {
	data, err := vfs.ReadFile(dir.FS(), path.Join(dir.Path(), countsName), maxCountsFile)
	if err != nil || json.Unmarshal(data, &w) != nil || w.Peers == nil || w.Checksum != w.checksum() {
		return writeCounts{Peers: map[string]peerCount{}}, errors.Is(err, vfs.ErrNotExist)
	}
	return w, true
}

// countSuffix returns the part of a StartID that announces the directory's count, if it is known.
func countSuffix(dir *storage.Dir) string {
	if w, ok := readCounts(dir); ok {
		return countPrefix + strconv.FormatUint(w.Own, 10)
	}
	return ""
}

// countAtStart returns the count that a run announces, and reports whether there is one.
func countAtStart(i control.Incarnation) (uint64, bool) {
	random, _, _ := strings.Cut(i.StartID, ".")
	_, suffix, _ := strings.Cut(random, countPrefix)
	count, err := strconv.ParseUint(suffix, 10, 64)
	return count, err == nil
}

// witness is a broker's part in detecting rollbacks. [Cluster.mu] guards it.
type witness struct {
	counts  writeCounts // Own is durable
	unknown bool        // the file was damaged, so peers may have seen any count
	unsaved bool        // a peer's count has changed
	saving  bool
	writes  uint64 // of the disk, when Own was last raised
	proof   error  // that this directory was rolled back
}

// sawPing records the count in a peer's ping.
func (w *witness) sawPing(p *peer, count uint64) {
	if old := w.counts.Peers[p.node.ID]; old.Count != count || count > 0 && old.Disk != p.incarnation.Disk {
		w.counts.Peers[p.node.ID], w.unsaved = peerCount{p.incarnation.Disk, p.incarnation.StartID, count}, true
	}
}

// missedCount returns the count that an earlier run of a peer reached, if the given run started
// below it. Otherwise it returns zero.
func (w *witness) missedCount(node string, run control.Incarnation) uint64 {
	seen := w.counts.Peers[node]
	if count, ok := countAtStart(run); ok && seen.Disk == run.Disk && seen.StartID != run.StartID && count < seen.Count {
		return seen.Count
	}
	return 0
}

// foundRollback handles a peer's report that an earlier run on this directory reached a count. The
// caller holds mu.
func (c *Cluster) foundRollback(peer string, count uint64) {
	own, ok := countAtStart(c.cfg.Incarnation)
	if !ok || count <= own || c.witness.proof != nil {
		return
	}
	c.witness.proof = fmt.Errorf("%w: its write counter is %d, but %s has seen %d", ErrRolledBack, own, peer, count)
	for _, p := range c.sortedPeers() {
		p.outbound.closeLocked()
		p.inbound.closeLocked()
	}
	c.wakeHost()
}

// disown gives a directory that was rolled back a new disk id. It returns the error that ends the run,
// or nil if no rollback is known.
func (h *Host) disown() error {
	c := h.cfg.Cluster
	if c == nil {
		return nil
	}
	c.mu.Lock()
	proof := c.witness.proof
	c.mu.Unlock()
	if proof == nil {
		return nil
	}
	if err := h.cfg.Dir.RenewDisk(); err != nil {
		return errors.Join(proof, err)
	}
	return fmt.Errorf("%w; start the broker again to rebuild its copies, which are kept in lost/", proof)
}

// saveCounts raises the counter if the broker has written since the last call, and saves the peers'
// counts. It does nothing until replicas elect their leaders. A failure only delays detection.
func (h *Host) saveCounts() {
	c, writes := h.cfg.Cluster, h.disk.Writes()
	w := &c.witness
	c.mu.Lock()
	next := writeCounts{Own: w.counts.Own, Peers: maps.Clone(w.counts.Peers)}
	due := c.switched.Load() && !w.saving && w.proof == nil && (w.unsaved || writes != w.writes)
	if due {
		w.saving, w.unsaved = true, false
	}
	if w.unknown { // the time exceeds any count that was reached by one step a second
		next.Own = uint64(max(h.cfg.Wall().UnixMilli(), 0))
	} else if writes != w.writes {
		next.Own++
	}
	c.mu.Unlock()
	if !due {
		return
	}
	next.Checksum = next.checksum()
	err := vfs.WriteFile(h.cfg.FS, path.Join(h.cfg.Dir.Path(), countsName), append(next.encode(), '\n'))
	c.mu.Lock()
	defer c.mu.Unlock()
	if w.saving = false; err != nil {
		w.unsaved = true
		return
	}
	w.counts.Own, w.writes, w.unknown = next.Own, writes, false
}
