// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"path"
	"strings"

	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// This file checks the state notes. Before a new leader's replay, the note may be damaged. Afterwards, the core
// must equal one that has replayed the whole segment, and the replay must have skipped what an intact note covers.

const noteName = "state"

// isNoteFile reports whether a file is a state note, or a new one.
func isNoteFile(name string) bool {
	return strings.TrimSuffix(path.Base(name), vfs.TempSuffix) == noteName
}

// drawNotes makes brokers write state notes in half of the plans. Most of those get larger segments, which take
// many notes, unless a limit needs small ones. Some queues become streams, because a queue has no note.
func (p *plan) drawNotes(rng *rand.Rand) {
	if rng.IntN(2) == 0 {
		return
	}
	p.noteBytes = 1<<10 + rng.Int64N(3<<10)
	for i := range p.logs {
		l := &p.logs[i]
		if p.driven || p.grows || l.tiered || l.MaxBytes > 0 || rng.IntN(4) == 0 {
			continue
		}
		l.SegmentBytes = oneOf[int64](rng, 32<<10, 1<<20)
		if l.Keep == control.KeepUnsettled && rng.IntN(2) == 0 {
			l.Keep = control.KeepAll
		}
	}
}

// storedNote is what the checks need of a note, as docs/formats/segment.md defines it.
type storedNote struct {
	data   []byte
	basis  string
	index  *segment.Index
	inFile bool // the segment file has its last batch, which a broker may also hold in memory
}

// readNote returns the note in a shard's directory if it is intact, and names the newest segment.
func readNote(fs vfs.FS, dir string) (n storedNote, ok bool) {
	const headerSize = 28 + batch.HeaderSize
	le := binary.LittleEndian
	n.data, _ = vfs.ReadFile(fs, path.Join(dir, noteName), maxFile) // empty if there is none
	end := len(n.data) - 4
	if end < headerSize || crc32.Checksum(n.data[:end], crc32.MakeTable(crc32.Castagnoli)) != le.Uint32(n.data[end:]) {
		return n, false
	}
	rest := n.data[headerSize:]
	n.basis, rest = string(rest[4:][:le.Uint32(rest)]), rest[4+le.Uint32(rest):]
	n.index, _ = segment.ParseIndex(rest[4:][:le.Uint32(rest)])
	segments, _ := segmentsIn(fs, dir)
	if len(segments) == 0 || path.Base(segments[len(segments)-1]) != segment.Name(n.index.Summary.Base) {
		return n, false
	}
	data, _ := vfs.ReadFile(fs, segments[len(segments)-1], maxFile)
	last := n.index.Entries[len(n.index.Entries)-1].Position
	n.inFile = int64(len(data)) >= n.index.Summary.Size && bytes.HasPrefix(data[last:], n.data[28:headerSize])
	return n, true
}

// damageNote sometimes spoils a note, or replaces it with an earlier one of any copy of any shard. It reports
// whether it did.
func (w *world) damageNote(fs vfs.FS, dir string) bool {
	name := path.Join(dir, noteName)
	data, err := vfs.ReadFile(fs, name, maxFile)
	if err != nil || len(data) == 0 {
		return false
	}
	w.notes = append(w.notes, bytes.Clone(data))
	switch w.rng.IntN(12) {
	case 0:
		data[w.rng.IntN(len(data))] ^= 1 << w.rng.IntN(8)
	case 1:
		data = data[:w.rng.IntN(len(data))]
	case 2:
		data = oneOf(w.rng, w.notes...)
	default:
		return false
	}
	w.replication["damaged notes"]++
	// In place, because flushing the directory would also make the broker's changes to it durable.
	if f, err := fs.OpenFile(name); err == nil {
		_ = f.Truncate(0) // a full disk only does more damage
		_, _ = f.WriteAt(data, 0)
		_ = f.Close()
	}
	return true
}

// watchReplay implements [host.Config.WatchReplay].
func (p *process) watchReplay(ref host.Ref, settings *control.Log) func(storage.Log, *shard.Core, *shard.Core) {
	w, fs, dir := p.w, p.node.disk.mem, p.node.dir.ShardDir(ref.Log, ref.Shard)
	if w.plan.noteBytes == 0 || p.dead {
		return func(storage.Log, *shard.Core, *shard.Core) {}
	}
	damaged := w.damageNote(fs, dir)
	note, intact := readNote(fs, dir)
	intact = intact && note.inFile
	var file string
	var before vfs.Info
	if intact {
		file = path.Join(dir, segment.Name(note.index.Summary.Base))
		before, _ = fs.Stat(file)
	}
	flushed, _ := storage.ReadFlushNote(fs, p.node.dir.Marker(ref.Log, ref.Shard))
	readBefore := fs.Stats().Read[file]
	return func(log storage.Log, replayed, empty *shard.Core) {
		if log == nil || p.dead {
			return
		}
		read := fs.Stats().Read[file] - readBefore
		// After a failed call, the broker may ignore the note.
		failures := p.gate.failedReads + p.gate.failedWrites + w.faults[namesFail] + w.faults[removeFail]
		if intact && !damaged && failures == 0 && w.plan.keepsNotes(settings) && note.basis == basisOf(settings) {
			w.checkBytesRead(note.index.Summary, before.Size, read, p.hasMember(ref), flushed.Length)
		}
		p.atomically(func() { p.compareWithFullReplay(settings, log, replayed, empty) })
	}
}

// keepsNotes reports whether a log has notes under some settings. Those of a run may change.
func (p *plan) keepsNotes(l *control.Log) bool {
	return l.Storage != control.StorageMemory && l.Keep != control.KeepUnsettled && l.SegmentSize() > 2*p.noteBytes
}

func basisOf(l *control.Log) string {
	cfg := shard.Config{DedupWindow: l.DedupWindow, KeepNewest: l.Keep == control.KeepNewest, KeepUnsettled: l.Keep == control.KeepUnsettled}
	return cfg.NoteBasis()
}

// hasMember reports whether the process has a replica of a replicated shard, whose log is open before it leads.
func (p *process) hasMember(ref host.Ref) bool {
	for _, l := range p.loops {
		if l.replica != nil && l.replica.Ref == ref {
			return true
		}
	}
	return false
}

// checkBytesRead checks what a replay has read of a segment file of a size, whose start an intact note covers.
func (w *world) checkBytesRead(noted segment.Summary, size, read int64, wasOpen bool, flushed uint64) {
	const headers = 2*segment.HeaderSize + batch.HeaderSize
	limit := headers + size - noted.Size
	if !wasOpen {
		if flushed < noted.Next { // an opening verifies the batches that may be unflushed, from an entry of the sparse index
			return
		}
		limit += 2 * (size - noted.Size) // it also searches a torn tail, and rewrites what may be unflushed
	}
	w.replication["replays from a note"]++
	if read > limit {
		w.violate("a replay read %d bytes of a segment of %d, although a note covers %d", read, size, noted.Size)
	}
}

func (p *process) compareWithFullReplay(settings *control.Log, log storage.Log, replayed, full *shard.Core) {
	failures := p.gate.failedReads
	if err := log.Replay(full.Replay); err != nil {
		if p.gate.failedReads == failures && !p.node.damaged {
			p.w.violate("%s: only a replay from the note succeeds: %v", settings.Name, err)
		}
		return
	}
	if difference := differenceOf(replayed, full); difference != "" {
		p.w.violate("%s: the state from the note differs from that of a full replay: %s", settings.Name, difference)
	}
}

// auditNotes waits until no open copy has more flushed bytes after its note than the bound allows.
func (w *world) auditNotes() bool {
	return w.await("the state notes to be renewed", func() bool {
		for _, n := range w.nodes {
			if w.plan.noteBytes == 0 || !n.proc.running() || n.damaged { // damage removes the note
				continue
			}
			for _, c := range n.proc.host.Host().Copies() {
				if w.noteIsOverdue(n, c) {
					return false
				}
			}
		}
		return true
	})
}

func (w *world) noteIsOverdue(n *node, c host.Copy) bool {
	i := w.catalog.index(c.Ref.Log)
	if i < 0 {
		return false
	}
	l, state := &w.catalog.snap.Logs[i], c.Log.State()
	if !w.plan.keepsNotes(l) || state.Flushed < state.Length {
		return false
	}
	size, after := state.CheckpointBytes, state.SegmentBytes
	if note, ok := readNote(n.disk.mem, n.dir.ShardDir(c.Ref.Log, c.Ref.Shard)); ok {
		size = int64(len(note.data))
		after += segment.HeaderSize + state.CheckpointBytes - note.index.Summary.Size
	}
	return after >= max(w.plan.noteBytes, 4*size)
}
