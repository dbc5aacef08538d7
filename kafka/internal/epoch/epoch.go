// SPDX-License-Identifier: Apache-2.0

// Package epoch derives Kafka's leader epochs from a shard's generations.
//
// Generations have 64 bits, and a restore or a forced promotion raises them to the time in
// microseconds. Epochs have 31 bits, and clients ignore a leader whose epoch is below one that they
// have seen under the topic's name. An epoch is therefore a time too, in ticks of half a second:
//
//   - A log's first epoch is the tick of its creation, which is above the epochs of a deleted log of
//     the same name unless that had more elections than ticks.
//   - Each election adds one.
//   - A generation that is a time has the epoch of that time. Later elections keep this epoch, which
//     clients accept.
//
// A [Scale] does this without state, so all brokers agree. A [History] adds the offsets at which the
// generations began, and tells a client where its view of the log diverges.
package epoch

import (
	"math"
	"slices"
	"time"

	"margay.dev/wire/batch"
)

const (
	// None stands for an unknown epoch.
	None int32 = -1
	// Min is the lowest epoch. A lower one is a client's default value, or comes from another system.
	Min int32 = 1 << 20

	// Ticks count from the start of 2025. They reach the highest epoch in 2059, and then stay there.
	originMicros = 1_735_689_600_000_000
	tickMicros   = 500_000
	// timeFloor separates the generations that are times from those that count.
	timeFloor = 100_000_000_000_000
	// leastSkip is the fewest generations that a single node skips.
	leastSkip = 1000
	// jumpMargin keeps a generation that is a time above the elections of the preceding second.
	jumpMargin = 2
)

// Scale maps the generations of one log to epochs. Use [NewScale] to create one.
type Scale struct {
	first    uint64 // epoch of generation 0
	perEpoch uint64 // generations that share an epoch
}

// NewScale returns the scale of a log. standalone is set on a single node, whose restarts skip a
// generation for each millisecond that has passed, and at least a thousand.
func NewScale(created time.Time, standalone bool) Scale {
	s := Scale{first: tick(uint64(max(created.UnixMicro(), 0))), perEpoch: 1}
	if standalone {
		s.perEpoch = leastSkip // so each skip is an epoch, and epochs rise more slowly than ticks
	}
	return s
}

func tick(micros uint64) uint64 {
	return uint64(Min) + (max(micros, originMicros)-originMicros)/tickMicros
}

// Of returns the epoch of a generation.
func (s Scale) Of(generation uint64) int32 {
	if generation >= timeFloor {
		return saturate(max(tick(generation), s.first) + jumpMargin)
	}
	return saturate(s.first + generation/s.perEpoch)
}

func saturate(epoch uint64) int32 { return int32(min(epoch, math.MaxInt32)) }

// History is the epochs of one shard.
type History struct {
	Scale
	// Starts lists the generations in ascending order. The last is the current one.
	Starts []batch.GenerationStart
}

// Current returns the epoch of the current generation.
func (h History) Current() int32 {
	if len(h.Starts) == 0 {
		return None
	}
	return h.Of(h.Starts[len(h.Starts)-1].Generation)
}

// EndsWith reports whether a generation is the current one, or the history is empty.
func (h History) EndsWith(generation uint64) bool {
	return len(h.Starts) == 0 || h.Starts[len(h.Starts)-1].Generation == generation
}

// At returns the epoch in which an offset was or will be written, or [None] if Starts does not reach
// back to it.
func (h History) At(offset uint64) int32 {
	for _, g := range slices.Backward(h.Starts) {
		if g.Offset <= offset {
			return h.Of(g.Generation)
		}
	}
	return None
}

// End returns the highest epoch of the log that is not above asked, and the offset up to which the log
// matches what a client read in asked. earliest and latest are the log's bounds. If asked precedes the
// log, found is asked itself. If it is negative or above the current epoch, both results are -1.
func (h History) End(asked int32, earliest, latest uint64) (found int32, end int64) {
	if asked < 0 || asked > h.Current() {
		return None, -1
	}
	next := slices.IndexFunc(h.Starts, func(g batch.GenerationStart) bool { return h.Of(g.Generation) > asked })
	if next < 0 {
		return asked, int64(latest)
	}
	following := h.Starts[next]
	if next == 0 {
		return asked, int64(following.Offset)
	}
	found = h.Of(h.Starts[next-1].Generation)
	if found < asked && following.Lossy {
		// A forced leader never followed the asked epoch, so the two histories may differ anywhere.
		return found, int64(min(earliest, following.Offset))
	}
	return found, int64(following.Offset)
}
