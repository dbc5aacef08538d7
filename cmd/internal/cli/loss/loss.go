// SPDX-License-Identifier: Apache-2.0

// Package loss describes the data that a change of settings can delete or skip, for `update` and
// `apply` alike. Each description completes "this permanently ...", and is empty if the change is
// harmless. Package terminal asks for the consent.
package loss

import (
	"slices"
	"strings"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// Lowers reports whether a limit becomes stricter. Zero or less is no limit.
func Lowers[T ~int | ~int64](from, to T) bool {
	return to > 0 && (from <= 0 || to < from)
}

// OfLogUpdate is [control.LossOfLogUpdate].
func OfLogUpdate(from, to *control.LogDocument) string { return control.LossOfLogUpdate(from, to) }

// Group holds the settings of a consumer group that can delete or skip messages.
type Group struct {
	Filter      *batch.KeyFilter // nil selects every message
	DeleteAfter time.Duration    // zero or less for a permanent group
}

// OfGroupUpdate is like [OfLogUpdate] for the group with the given name.
func OfGroupUpdate(name string, from, to Group) string {
	var losses []string
	if Lowers(from.DeleteAfter, to.DeleteAfter) {
		losses = append(losses, "deletes the group "+name+" with its waiting messages and its dead letters "+
			"once it has had no consumer for "+control.Duration(to.DeleteAfter).String())
	}
	if mayNarrow(from.Filter, to.Filter) {
		losses = append(losses, "skips any waiting messages of the group "+name+" that its new filter does not select")
	}
	return strings.Join(losses, ", and ")
}

// mayNarrow reports whether a filter may miss a key that its predecessor selects.
func mayNarrow(from, to *batch.KeyFilter) bool {
	switch {
	case to.Len() == 0: // it selects every key
		return false
	case from.Len() == 0:
		return true
	}
	return lacksAny(to.Keys, from.Keys) || lacksAny(to.Prefixes, from.Prefixes) || lacksAny(to.Patterns, from.Patterns)
}

func lacksAny(list, items []string) bool {
	return slices.ContainsFunc(items, func(item string) bool { return !slices.Contains(list, item) })
}
