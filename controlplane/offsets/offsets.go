// SPDX-License-Identifier: Apache-2.0

// Package offsets decides where a log continues after it has lost an unknown number of records, so that none
// of their offsets is used again. Versions of keys and ids of jobs are offsets too.
//
// A copy cannot record that it has been restored: it may be read-only, or have copies of its own. Only the
// clock is common to all restores, so a log continues at the time in microseconds. That is above the offsets
// of every earlier history, unless one has averaged a million records per second in a shard since its own skip.
//
// Restores do not add up, so their number cannot exhaust the offsets. See docs/design/backups.md.
//
// This package is not an API: it changes freely between releases.
package offsets

import (
	"time"

	"margay.dev/wire/control"
)

// Limit is the highest offset to which a log skips. The clock reaches it in 2219. It leaves 2^50 offsets below
// 2^53, up to which JavaScript's numbers are exact.
const Limit = 1<<53 - 1<<50

const (
	// maxMargin bounds the effect of a copy whose time is far too early.
	maxMargin = 365 * 24 * time.Hour
	// blindMargin replaces the age of a copy that is dated in the future.
	blindMargin = time.Minute
)

// Floor returns the lowest offset at which a log continues at a time. It is at most [Limit].
func Floor(now time.Time) uint64 { return min(uint64(max(now.UnixMicro(), 0)), Limit) }

// MaySkip reports whether a log can skip offsets. An import would lose its position, so its log skips when it
// ends. No client sees the offsets of a system log.
func MaySkip(l *control.Log) bool { return !l.Importing() && !l.System() }

// Copy describes what is left of a log.
type Copy struct {
	End  uint64    // offset after the last record or skip of its longest shard
	AsOf time.Time // time before which it lacks nothing
}

// SkipTo returns the offset at which the log continues, which is at least extra after its end. The result is
// at most [Limit], even if the copy ends after that.
//
// The result exceeds [Floor] only if extra is large, or if the copy is ahead of its own time, as after a restore
// with a fast clock. It keeps that lead and gains none, so a later restore of the copy continues still higher.
func (c Copy) SkipTo(now time.Time, extra uint64) uint64 {
	margin := min(now.Sub(c.AsOf), maxMargin)
	if margin < 0 {
		margin = blindMargin
	}
	pastEnd := min(c.End, Limit) + min(extra, Limit) + uint64(margin.Microseconds())
	return min(max(Floor(now), pastEnd), Limit)
}

// After returns the offset at which a log continues if it has just been seen to end at an offset, and then loses
// records. It exceeds [Floor] only if the log is ahead of the clock.
func After(end uint64, now time.Time) uint64 {
	if floor := Floor(now); floor > end {
		return floor
	}
	return min(min(end, Limit)+uint64(blindMargin.Microseconds()), Limit)
}
