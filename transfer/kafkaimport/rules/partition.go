// SPDX-License-Identifier: Apache-2.0

// Package rules holds the decisions of an import that could lose, repeat or shift a record. It does no I/O.
//
// The source is the Kafka cluster, and a copy is a topic or partition in Margay.
//
// This package is not an API: it changes freely between releases.
package rules

import (
	"strings"

	"margay.dev/transfer/kafkaimport/records"
)

// Bounds are the offsets of a partition.
type Bounds struct {
	Start  int64
	Stable int64 // the first offset of the oldest open transaction, or else End
	End    int64
}

// Origin is how a copy's margay.import.source relates to the source's topic of the same name.
type Origin int

// The origins.
const (
	SameTopic    Origin = iota
	NotImported         // the import has finished, or the topic never had one
	OtherCluster        // the copy is of another source
	Recreated           // the source has deleted the topic, and created it again
)

// noTopicID is how a topic without an id is spelled. Kafka has had ids since 2.8.
const noTopicID = "AAAAAAAAAAAAAAAAAAAAAA"

// OriginOf compares two values of the form CLUSTER/TOPIC. If current has no topic, only clusters are compared.
func OriginOf(stored, current string) Origin {
	storedCluster, storedTopic := splitSource(stored)
	currentCluster, currentTopic := splitSource(current)
	switch {
	case stored == "":
		return NotImported
	case storedCluster != currentCluster:
		return OtherCluster
	case storedTopic != currentTopic && storedTopic != noTopicID && currentTopic != noTopicID: // an upgrade adds ids
		return Recreated
	}
	return SameTopic
}

func splitSource(s string) (cluster, topic string) {
	i := strings.LastIndexByte(s, '/')
	return s[:max(i, 0)], s[i+1:]
}

// Continuity is whether the source still continues a copy.
type Continuity int

// The results of [Resume].
const (
	Continues Continuity = iota
	Truncated            // the source ends before the copy does
	Deleted              // the source has deleted offsets that the copy has not reached
)

// HarmlessGaps lists the reasons why the source may start after a copy's end without a loss.
type HarmlessGaps struct {
	Starting  bool // the copy may not have skipped to the source's start yet
	KeepsKeys bool // the source's cleanup policy is compaction alone
}

// Resume returns where to read the source, for a copy that ends at copied.
func Resume(copied int64, source Bounds, e HarmlessGaps) (from int64, _ Continuity) {
	switch {
	case source.Stable < copied: // only stable offsets are copied, and the stable end never falls
		return copied, Truncated
	case source.Start <= copied:
		return copied, Continues
	case copied == 0 && e.Starting: // what the source deleted before the first copy is not part of the import
		return source.Start, Continues
	case e.KeepsKeys: // only compaction can have moved the start
		return source.Start, Continues
	}
	return source.Start, Deleted
}

// EpochEndedEarly reports whether the source has truncated a batch that was copied. after is the offset
// after that batch, and epochEnd is where the source reports that its leader epoch ends, or -1.
func EpochEndedEarly(after, epochEnd int64) bool { return epochEnd >= 0 && epochEnd < after }

// TrimTo returns the offset before which a copy's records are deleted, because the source has deleted its own.
func TrimTo(source, copied Bounds, compacted bool) (offset int64, trim bool) {
	// A start after the copy's end is a loss, on which the operator decides. A compacted topic's start implies
	// nothing about which keys are live.
	return source.Start, !compacted && source.Start > copied.Start && source.Start <= copied.End
}

// Trimmed returns the range of offsets that a copy has deleted, and the source has not. The copy's bounds must
// have been read first, because a run deletes what the source has deleted.
func Trimmed(source, copied Bounds, copyCompacted bool) (from, until int64) {
	if copyCompacted { // only compaction moves its start during an import
		return source.Start, source.Start
	}
	return source.Start, max(source.Start, min(copied.Start, source.Stable))
}

// LateOffsets returns how many offsets the source has taken since a cut-over, given the sums of its ends then and
// now. The sums may have wrapped around.
func LateOffsets(atCutOver, now int64, origin Origin) int64 {
	if origin == Recreated {
		return now
	}
	return max(now-atCutOver, 0)
}

// Difference is how the two sides differ at an offset or in a key.
type Difference string

// The differences, worded to follow "offset N".
const (
	Same    Difference = ""
	Changed Difference = "has different records"
	Missing Difference = "has a record only in the source"
	Extra   Difference = "has a record only in Margay"
)

// Scope holds why a side may lack a record that the other has.
type Scope struct {
	SourceStart, CopyStart int64
	Compacted              bool // on either side; the source may also have compacted under an earlier policy
	CopyCompacted          bool
}

// Compare compares the records at one offset. At most one is nil.
func (s Scope) Compare(source, copied *records.Record) Difference {
	switch {
	case source != nil && copied != nil:
		if !source.Equal(*copied) {
			return Changed
		}
	case copied == nil && s.CopyCompacted && source.HasKey(): // the sides compact at different times
	case copied == nil && source.Offset >= s.CopyStart:
		return Missing
	case source == nil && !s.Compacted && copied.Offset >= s.SourceStart:
		return Extra
	}
	return Same
}

// Drained is whether a partition can be cut over.
type Drained int

// The results of [DrainOf].
const (
	IsDrained Drained = iota
	Behind
	InTransaction
)

// DrainOf compares a copy's end with the source's.
func DrainOf(copied int64, source Bounds) Drained {
	switch {
	case source.Stable < source.End:
		return InTransaction
	case copied != source.End:
		return Behind
	}
	return IsDrained
}
