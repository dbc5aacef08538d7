// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"cmp"
	"slices"

	"margay.dev/storage/tier"
	"margay.dev/transfer/shardcopy"
)

// point is a position at which a shard's files were a whole log on the primary.
type point struct {
	files      shardcopy.Range
	start      uint64 // the log's start
	localStart uint64 // the batches below it are only in objects
	trimmedTo  uint64 // see [record.TrimmedTo]
	asOf       int64
}

// progress decides which position of a shard a promotion may use, and how recent it is. It does no I/O.
type progress struct {
	complete point
	// waiting has the points that lack objects: the oldest, so that a busy shard completes one, and the latest.
	waiting []point
	missing []tier.Name // objects of the leader's rows that the store lacks, in order
	tiered  bool

	reachedAt int64 // stamp of the target that the last event reached; zero after any other event
	quiet     bool  // the broker has been silent since a round in which the shard had nothing left to send
}

// current reports whether the complete point is as recent as the link's last round.
func (p *progress) current() bool { return p.quiet && len(p.waiting) == 0 }

// interrupt fixes the time of the complete point, before an event or the end of the attachment.
func (p *progress) interrupt(linkAsOf int64) {
	if p.current() {
		p.complete.asOf = linkAsOf
	}
	p.quiet, p.reachedAt = false, 0
}

// endRound is called at the end of a round in which the shard reached a target.
func (p *progress) endRound(stamp int64) {
	// The target of an earlier round lacks what was committed since.
	p.quiet = p.reachedAt == stamp
}

// wrote takes the files between two targets as complete, if they are a whole log. Their time is unknown.
func (p *progress) wrote(files shardcopy.Range) {
	switch {
	case p.tiered: // the rows at that position are unknown
	case len(files.Gaps) > 0: // a salvaged segment needs the checkpoint after it
	case files.First > files.Needed: // a new copy lacks the records that compaction has relocated
	default:
		p.complete.files = files
	}
}

// localStart returns the sequence below which the copy may drop its segments, given the leader's. A segment
// stays until its object has arrived, because the primary may be lost before that.
func (p *progress) localStart(leaders uint64) uint64 {
	if len(p.missing) > 0 {
		return min(leaders, p.missing[0].From)
	}
	return leaders
}

func (p *progress) reach(at point) {
	p.reachedAt = at.asOf
	p.waiting = append(p.waiting[:min(len(p.waiting), 1)], at)
	p.advance()
}

func (p *progress) advance() {
	for len(p.waiting) > 0 {
		if len(p.missing) > 0 && p.missing[0].From < p.waiting[0].localStart {
			return
		}
		p.complete = p.waiting[0]
		p.waiting = p.waiting[1:]
	}
}

func (p *progress) find(name tier.Name) (int, bool) {
	i, found := slices.BinarySearchFunc(p.missing, name, func(a, b tier.Name) int { return cmp.Compare(a.From, b.From) })
	return i, found && p.missing[i] == name
}

func (p *progress) lack(name tier.Name) {
	if i, found := p.find(name); !found {
		p.missing = slices.Insert(p.missing, i, name)
	}
}

func (p *progress) fetched(name tier.Name) {
	if i, found := p.find(name); found {
		p.missing = slices.Delete(p.missing, i, i+1)
		p.advance()
	}
}

// gone records that the leader has removed a row.
func (p *progress) gone(name tier.Name) {
	if i, found := p.find(name); found {
		p.missing = slices.Delete(p.missing, i, i+1)
		p.waiting = nil // they have the row, and can never get its object
	}
}
