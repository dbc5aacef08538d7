// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"bytes"
	"errors"
	"path"
	"strings"

	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
)

// This file runs the journal that a broker's shards share.

const journalFile = dataDir + "/" + storage.JournalName

// journalOptions makes the brokers of odd seeds put every small flush in a journal, which is so small
// that it wraps and fills up. With even seeds, shards flush their own segments.
func (p *process) journalOptions() storage.JournalOptions {
	o := storage.JournalOptions{Bytes: -1, Sharers: 1, Scheduler: p, Logger: p.node.logger()}
	if seed := p.w.seed; seed%2 == 1 {
		o.Bytes = 8 << 10 << (seed / 2 % 4)
	}
	return o
}

// Yield implements [storage.Scheduler]. The time of a journal's flush passes here, so that other
// shards can join it.
func (p *process) Yield() {
	if !p.dead && p.atomic == 0 && p.w.tasks.current != nil {
		if p.host != nil {
			p.wakeSubscriptions()
		}
		p.gate.stall(faultfs.Sync, journalFile)
		p.sleep(p.gate.duration(faultfs.Sync), false)
	}
}

// Atomically implements [storage.Scheduler].
func (p *process) Atomically(f func()) { p.atomically(f) }

// scheduleWriteBack stands for the host's goroutine that frees space in the journal.
func (p *process) scheduleWriteBack() {
	j := p.node.dir.Journal()
	p.w.journaled += int(j.Stats().Entries - p.journaled)
	p.journaled = j.Stats().Entries
	select {
	case <-j.Due():
		p.when(p.gate.duration(faultfs.Sync), "write-back", func() bool { return true }, func() {
			p.atomically(j.WriteBack)
			if erases(p.w.seed) {
				p.atomically(func() { _ = j.Erase() }) // a fault may fail it; the audits find any entry that it has destroyed
			}
			p.sync()
		})
	default:
	}
}

// checkReplay checks that the journal's entries matched their segments, unless a fault destroyed data.
func (n *node) checkReplay() {
	names, _ := n.disk.mem.List(lostDir) // most nodes have no such directory
	for _, name := range names {
		if strings.Contains(name, storage.JournalName) && !n.damaged {
			n.w.violate("R6 %s could not replay its journal: %s", n.name, name)
		}
	}
}

// checkVoided checks, if a turn may have truncated a replica's log, that a replay of the journal would
// write nothing into its segments but the log's own batches, which it may still hold in memory.
func (l *loop) checkVoided(log storage.Log) {
	n, was := l.p.node, l.logEnd
	if log == nil || n.damaged || l.p.journaled == 0 {
		return
	}
	if l.logEnd = log.State(); l.logEnd.Length >= was.Length && l.logEnd.Generation == was.Generation {
		return
	}
	dir := n.dir.ShardDir(l.ledger.plan.ID, 0)
	view, err := storage.ReplayedView(n.disk.mem, dir)
	l.p.check(err)
	segments, _ := segmentsIn(n.disk.mem, dir) // an erased log has no directory
	for i := 0; err == nil && i < len(segments); i++ {
		file, fileErr := vfs.ReadFile(n.disk.mem, segments[i], maxFile)
		replayed, viewErr := vfs.ReadFile(view, segments[i], maxFile)
		if l.p.check(errors.Join(fileErr, viewErr)); !bytes.Equal(file, replayed) && !restoresOnly(log, segments[i], file, replayed) {
			n.w.violate("F2 %s: a replay of the journal would bring truncated batches back to %s", n.name, segments[i])
		}
	}
}

// restoresOnly reports whether every byte that a replay changes in a segment file is the log's.
func restoresOnly(log storage.Log, name string, file, replayed []byte) bool {
	base, _, _ := segment.ParseName(path.Base(name))
	own := make([]byte, segment.HeaderSize)
	err := storage.Walk(log, base, log.State().Length, func(of uint64, run []byte) error {
		if of == base {
			own = append(own, run...)
		}
		return nil
	})
	if err != nil { // an injected fault, so nothing is known; the audit still compares the copies
		return true
	}
	for i, b := range replayed {
		unchanged := i < len(file) && file[i] == b
		if !unchanged && (i >= len(own) || own[i] != b) {
			return false
		}
	}
	return true
}

// closeDir ends an orderly stop. It reports whether the process survived that.
func (p *process) closeDir() bool {
	if p.journaled > 0 {
		p.atomically(func() { _ = p.node.dir.Close() }) // only the lock's release can fail
	}
	return !p.dead
}

// hasJournal reports whether the disk's broker stopped with a journal in use.
func (d *disk) hasJournal() bool {
	_, err := d.mem.Stat(journalFile)
	return err == nil
}

func (d *disk) loseJournal() error {
	return errors.Join(d.mem.Remove(journalFile), d.mem.SyncDir(dataDir))
}
