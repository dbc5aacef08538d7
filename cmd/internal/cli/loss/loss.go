// SPDX-License-Identifier: Apache-2.0

// Package loss describes the data that a change of settings can delete or skip, for `update` and
// `apply` alike. Each description completes "this permanently ...", and is empty if the change is
// harmless. Package terminal asks for the consent.
package loss

import (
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
	settings := func(g Group) *control.GroupSettings {
		return &control.GroupSettings{Filter: (*control.KeyFilter)(g.Filter), DeleteAfter: new(control.Duration(max(g.DeleteAfter, 0)))}
	}
	return control.LossOfGroupUpdate(name, settings(from), settings(to))
}
