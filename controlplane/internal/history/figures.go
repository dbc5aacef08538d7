// SPDX-License-Identifier: Apache-2.0

package history

import "margay.dev/wire/control"

// figures is one point of a chart. Seven digits suffice for a plot, and halve the memory.
type figures [6]float32

// Indexes of a log's figures.
const (
	logBytes = iota
	logRecordsIn
	logRecordsOut
	logDepth
	logDead
	logKeys
)

// Indexes of a consumer's figures.
const (
	consumerLag = iota
	consumerDone
	consumerInFlight
	consumerDelayed
	consumerDead
	consumerFailed
)

// columns maps the names of [control.History.Series] to indexes of figures.
type columns map[string]int

func logColumns(preset string) columns {
	c := columns{"bytes": logBytes, "records_in": logRecordsIn, "records_out": logRecordsOut}
	switch preset {
	case control.PresetQueue:
		c["depth"] = logDepth
		c["dead"] = logDead
	case control.PresetCache:
		c["keys"] = logKeys
	}
	return c
}

func consumerColumns(kind string) columns {
	c := columns{"lag": consumerLag, "done": consumerDone}
	if kind == control.ConsumerGroup {
		c["in_flight"] = consumerInFlight
		c["delayed"] = consumerDelayed
		c["dead"] = consumerDead
		c["failed"] = consumerFailed
	}
	return c
}

// unknown stands for a figure that was not measured. No measured one is negative.
const unknown = -1

func logFigures(u *control.LogUsage) figures {
	f := figures{logBytes: float32(u.Figure("bytes")), logKeys: float32(u.Figure("keys"))}
	if u.Rates != nil {
		f[logRecordsIn] = float32(u.Rates.RecordsIn)
		f[logRecordsOut] = float32(u.Rates.RecordsOut)
	}
	if u.Depth != nil && u.Dead != nil {
		f[logDepth] = float32(*u.Depth)
		f[logDead] = float32(*u.Dead)
	}
	return f
}
