// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"cmp"
	"errors"
	"path"
	"slices"
	"time"

	"margay.dev/controlplane/election"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
)

// This file holds the faults that destroy data on a minority of the brokers.

// expendable returns n if it may lose data. It returns another node, or nil, if a majority would
// not stay intact.
func (w *world) expendable(n *node) *node {
	damaged := slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return !n.damaged })
	if len(damaged) == w.plan.copies[0]/2 {
		if len(damaged) == 0 {
			return nil
		}
		n = oneOf(w.rng, damaged...)
	}
	w.logf("%s loses data", n.name)
	n.damaged = true
	return n
}

// destroy wipes a disk, or damages the files of one shard on it.
func (w *world) destroy(kind string, n *node) {
	if n = w.expendable(n); n == nil {
		return
	}
	n.crash(true)
	if kind == wipe {
		n.wipe()
		return
	}
	if n.dir == nil {
		return
	}
	l := oneOf(w.rng, w.ledgers...)
	dir := n.dir.ShardDir(l.plan.ID, 0)
	var err error
	if kind == damage && n.disk.hasJournal() && w.chance(2) {
		w.replication["lost journals"]++
		err = n.disk.loseJournal()
	} else if kind == damage {
		err = n.disk.damage(dir)
	} else {
		err = n.loseSegments(kind, dir)
		if w.chance(2) {
			w.catalog.moveLead(l, n)
		}
	}
	if err != nil {
		w.logf("nothing was damaged: %v", err)
	}
}

// wipe gives a node whose broker is down an empty disk.
func (n *node) wipe() {
	n.disk, n.saved, n.previous = newDisk(n.w), brokerapi.Snapshot{}, brokerapi.Snapshot{}
}

// segmentsIn returns the paths of the segment files in a directory, oldest first.
func segmentsIn(fs vfs.FS, dir string) (paths []string, err error) {
	names, err := fs.List(dir)
	for _, name := range names {
		if _, suffix, ok := segment.ParseName(name); ok && suffix == segment.Suffix {
			paths = append(paths, path.Join(dir, name))
		}
	}
	return paths, err
}

// damage flips a bit in a sealed segment of a shard, or removes all of its files. It flips none in
// the newest segment, where damage to the last flush cannot be told from a torn write.
func (d *disk) damage(dir string) error {
	segments, err := segmentsIn(d.mem, dir)
	if err != nil {
		return err
	}
	if len(segments) < 3 || d.w.chance(4) {
		names, err := d.mem.List(dir)
		for _, name := range names {
			err = errors.Join(err, d.mem.Remove(path.Join(dir, name)))
		}
		return errors.Join(err, d.mem.SyncDir(dir))
	}
	// Recovery may discard the last file, which makes the one before it the newest.
	name := oneOf(d.w.rng, segments[:len(segments)-2]...)
	data, err := vfs.ReadFile(d.mem, name, maxFile)
	if err != nil {
		return err
	}
	data[d.w.rng.IntN(len(data))] ^= 1
	return vfs.WriteFile(d.mem, name, data)
}

// maxFile is more than the size of any file in a run.
const maxFile = 4 << 20

// loseSegments truncates one segment file of a shard, or removes the oldest, a middle one, the
// newest or all.
func (n *node) loseSegments(kind, dir string) error {
	w, fs := n.w, n.disk.mem
	segments, err := segmentsIn(fs, dir)
	if err != nil || len(segments) == 0 {
		return cmp.Or(err, vfs.ErrNotExist)
	}
	last := len(segments) - 1
	i := oneOf(w.rng, 0, 0, w.rng.IntN(last+1), last)
	chosen := segments[i : i+1]
	if kind == removeSegments && w.chance(6) {
		chosen = segments
	} else if i == last || (i == last-1 && !n.disk.complete(segments[last])) {
		n.rolledBack = true
	}
	w.logf("%s: %v of %d", kind, chosen, len(segments))
	if kind == truncateSegment {
		data, err := vfs.ReadFile(fs, chosen[0], maxFile)
		if err != nil {
			return err
		}
		return vfs.WriteFile(fs, chosen[0], data[:w.rng.IntN(len(trimZeros(data))+1)])
	}
	for _, name := range chosen {
		err = errors.Join(err, fs.Remove(name))
	}
	return errors.Join(err, fs.SyncDir(dir))
}

// trimZeros removes the zeros that a broker writes ahead of a log's end.
func trimZeros(data []byte) []byte {
	for len(data) > 0 && data[len(data)-1] == 0 {
		data = data[:len(data)-1]
	}
	return data
}

// complete reports whether a segment file holds its whole checkpoint. Recovery discards one that
// does not.
func (d *disk) complete(name string) bool {
	scan, err := scanSegment(d.mem, name, nil)
	return err == nil && scan.Checkpoint != 0
}

// rollBack takes a snapshot of a node's disk, and restores it a little later. For a rollback to an
// earlier run, the broker restarts in between.
func (w *world) rollBack(kind string, n *node) {
	if n.dir == nil {
		return
	}
	if n = w.expendable(n); n == nil || n.dir == nil { // it may be another node
		return
	}
	snapshot, saved, id, starts := n.disk.mem.Crash(w.rng), n.saved, n.dir.Disk(), n.dir.Starts()
	wait := w.between(20*time.Millisecond, 700*time.Millisecond)
	if p := n.proc; kind == earlierRun && p != nil {
		p.kill(w.between(time.Millisecond, 50*time.Millisecond))
		wait += w.between(0, time.Second)
	}
	var holders []*node
	if w.chance(2) {
		holders = w.lagBehind(n, wait)
	}
	w.busyUntil, w.faultsEnd = w.now+wait, max(w.faultsEnd, w.now+wait)
	w.after(wait, "fault", func() {
		w.logf("%s is rolled back to start %d", n.name, starts)
		n.crash(true)
		snapshot.SetCapacity(0)
		n.disk.mem, n.disk.faulty, n.saved, n.previous = snapshot, faultfs.Wrap(snapshot), saved, saved
		// The control plane can notice a rollback only if it has registered a later run.
		known := w.catalog.incarnation(n)
		n.rolledBack = n.rolledBack || (known.Disk == id && known.Starts <= starts)
		n.undone, n.restoredTo = known, starts
		n.falseStarts = oneOf(w.rng, 0, 1, 1, 2)
		for _, h := range holders {
			h.crash(false)
			h.downUntil = w.faultEnd(time.Second) + 3*time.Second
			w.faultsEnd = max(w.faultsEnd, h.downUntil)
		}
	})
}

// lagBehind isolates members of a replica set for a time, so that a bare majority with n confirms
// the writes. It returns the other nodes of that majority.
func (w *world) lagBehind(n *node, d time.Duration) (holders []*node) {
	i := w.catalog.index(oneOf(w.rng, w.ledgers...).plan.ID)
	if i < 0 || w.catalog.newest(i).Replication == nil {
		return nil
	}
	a := w.catalog.newest(i)
	others := slices.DeleteFunc(slices.Clone(a.Replication.Members), func(m string) bool { return m == n.name })
	if k := slices.Index(others, a.Leader); k > 0 {
		others[0], others[k] = others[k], others[0]
	}
	for k, name := range others {
		m := w.nodeNamed(name)
		if k+1 < a.Replication.Majority() {
			holders = append(holders, m)
			continue
		}
		for _, peer := range w.nodes {
			peer.cutFrom[m] = max(peer.cutFrom[m], w.now+d)
		}
		w.after(d-time.Microsecond, "fault", func() { m.crash(false) }) // drops the delayed messages
	}
	return holders
}

// moveLead asks for a node to lead a log, if it is a member of its replica set.
func (c *catalog) moveLead(l *ledger, n *node) {
	i := c.index(l.plan.ID)
	if i < 0 {
		return
	}
	if a := c.snap.Assignments[i]; a.Replication != nil && slices.Contains(a.Replication.Members, n.name) {
		c.commit(i, election.Start(a, a.Replication.Members, n.name, "operator"), "moving the lead to "+n.name)
	}
}
