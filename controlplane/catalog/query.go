// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"iter"

	"margay.dev/wire/control"
)

// Class is a set of logs that a store keeps in order of full name. Each preset is a class, and so are
// the constants below.
type Class string

// The classes other than the presets. Only WithSystem includes the system logs.
const (
	UserLogs   Class = ""
	WithSystem Class = "with-system"
	Renamed    Class = "renamed"   // logs whose Kafka topics have other names
	Unsettled  Class = "unsettled" // logs that keep a record until every group has settled it
)

// ClassesOf returns the classes that a log belongs to.
func ClassesOf(l *control.Log) []Class {
	if l.System() {
		return []Class{WithSystem}
	}
	classes := []Class{WithSystem, UserLogs, Class(l.Preset)}
	if control.RealName(l.Name, l.KafkaName) != l.Name {
		classes = append(classes, Renamed)
	}
	if l.Keep == control.KeepUnsettled {
		classes = append(classes, Unsettled)
	}
	return classes
}

// Query selects logs, in order of full name. The zero value selects all but the system logs.
type Query struct {
	Class  Class
	Prefix string // start of the full name
	Log    string // exact full name; empty for any
	After  string // full name that the logs must follow; it need not exist
	// Among, unless it is nil, has the only full names to select, in order and each once.
	Among []string
	// Match, if set, must accept the full name. It is called for each log that the other fields select,
	// so a query without it is far cheaper. It must not call the store.
	Match func(log string) bool
}

// Accepts reports whether Match accepts a full name, or is not set.
func (q *Query) Accepts(log string) bool { return q.Match == nil || q.Match(log) }

// Window is a part of a list of results. The zero value is the whole list.
type Window struct {
	Skip  int // number of results before it
	Limit int // greatest number of results in it; zero for no limit
	// First, if set, yields the full names of the logs that precede the others in the list. It may
	// yield further names, and must not call the store. [Cut] ignores it.
	First iter.Seq[string]
}

// CutDistinct returns a window of the items of some sequences. Only an item's first occurrence counts.
// It reads nothing after the window's end.
func CutDistinct[T comparable](w Window, sequences ...iter.Seq[T]) (items []T) {
	seen := map[T]bool{}
	for _, sequence := range sequences {
		for item := range sequence {
			if seen[item] {
				continue
			}
			seen[item] = true
			if len(seen) <= w.Skip {
				continue
			}
			items = append(items, item)
			if len(items) == w.Limit {
				return items
			}
		}
	}
	return items
}

// Cut returns the results in a window.
func Cut[T any](all []T, w Window) []T {
	rest := all[min(w.Skip, len(all)):]
	if w.Limit > 0 && len(rest) > w.Limit {
		return rest[:w.Limit]
	}
	return rest
}

// ManyLogs is the most logs that a request for a short page may examine. With more, it depends on what
// the latest sample of the history has found.
const ManyLogs = 1000

// Survey is what one sample has found out about all logs. It leaves out the system logs, except in Unwell.
type Survey struct {
	Logs       []control.LogSummary // with their usage, in order of name
	Consumers  []control.ConsumerLag
	Incomplete []string                // logs that may have further consumers, in order
	Unwell     []control.ShardDocument // shards that are not online, the worst first

	ProcessorStates []string // caches that have a processor, in order; never nil
}
