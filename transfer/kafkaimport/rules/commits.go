// SPDX-License-Identifier: Apache-2.0

package rules

import "time"

// Commit is a group's position in a partition.
type Commit struct {
	Offset   int64
	Metadata string
}

// NoCommit stands for a position that does not exist.
var NoCommit = Commit{Offset: -1}

// CommitsRest is how long a group's commits must stay the same before its consumers count as stopped. A
// consumer that assigns its own partitions is no member, and Kafka's clients commit at this interval by default.
const CommitsRest = 5 * time.Second

// EndsRest is how long a source's ends must stay the same before its producers count as stopped.
const EndsRest = 10 * time.Second

// Seen is what both sides had committed when an importer last looked.
type Seen struct{ Source, Copy Commit }

// Follow decides whether a running import copies a commit. before is nil at the first look, and end is the
// copy's end. The caller passes after to the next call, unless the commit has failed.
func Follow(before *Seen, now Seen, end int64) (write bool, after Seen) {
	switch {
	case now.Source == now.Copy:
		return false, now
	case now.Copy == NoCommit:
	case before == nil || now.Source == before.Source:
		return false, now // nothing shows that the source is the newer side
	case now.Copy != before.Copy || now.Copy.Offset > before.Source.Offset:
		return false, now // the group reads from Margay
	}
	if now.Source.Offset > end { // a consumer would find it out of range, and reset its position
		if before == nil {
			return false, now
		}
		return false, Seen{before.Source, now.Copy}
	}
	return true, Seen{now.Source, now.Source}
}

// Standing is how a copy's commit relates to the source's.
type Standing int

// The results of [StandingOf].
const (
	Copied        Standing = iota
	Uncopied               // it can be copied now
	NotYet                 // its offset has not been imported
	AheadOfSource          // the group has moved already, or has been reset in the source
)

// StandingOf compares the commits of a group whose members have stopped. end is the copy's end.
func StandingOf(now Seen, end int64) Standing {
	switch {
	case now.Copy == now.Source:
		return Copied
	case now.Source.Offset > end:
		return NotYet
	case now.Copy.Offset > now.Source.Offset:
		return AheadOfSource
	}
	return Uncopied
}

// BlocksCutOver reports whether a group would repeat or skip records if it began to read the copy now.
// own means that Margay's commit is the group's own: it has members there, or its move is recorded.
func BlocksCutOver(now Seen, own bool) bool { return !own && now.Copy.Offset < now.Source.Offset }

// Move is the record of a group's move in a partition.
type Move struct {
	// Recorded is set if the group has moved in the partition's topic. Its commits there are then Margay's own.
	Recorded bool
	// Source is the offset that the source had then, or -1.
	Source int64
}

// Outdated reports whether the source has another commit than at the move. One that has gone does not count,
// because the offsets of an unused group expire.
func (m Move) Outdated(source Commit) bool {
	return m.Recorded && source != NoCommit && source.Offset != m.Source
}
