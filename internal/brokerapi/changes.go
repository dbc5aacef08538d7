// SPDX-License-Identifier: Apache-2.0

package brokerapi

import (
	"maps"
	"slices"
	"time"

	"margay.dev/wire/control"
)

// ChangesRequest is the body of a request to [ChangesPath].
type ChangesRequest struct {
	// AccessDiffs permits [Changes.AccessDiff] in the response, so that a change of one quota,
	// revocation or metrics key does not send all of them. Otherwise the broker gets the whole
	// [Access].
	AccessDiffs bool `json:"access_diffs,omitempty"`
}

// Changes is the response to a [ChangesRequest] or to a [Recovery].
type Changes struct {
	Head   Head    `json:"head"`
	Change *Change `json:"change,omitempty"` // nil if nothing changed
	// AccessDiff, if set, takes the place of the change's Access.
	AccessDiff *AccessDiff `json:"access_diff,omitempty"`
}

// AccessDiff holds the current value of each entry of a [Access] that has changed. A nil value
// removes the entry. Applying it to a state that already has some of the values is harmless.
type AccessDiff struct {
	// Revoked is false for an id that is no longer listed.
	Revoked  map[string]bool           `json:"revoked,omitempty"`
	Quotas   map[string]*control.Quota `json:"quotas,omitempty"`
	Scrapers map[string]*time.Time     `json:"scrapers,omitempty"`
}

// Apply returns a new Access, which shares its unchanged parts with old. It does not modify old, which
// others may be reading, and which may be nil.
func (d *AccessDiff) Apply(old *Access) *Access {
	if old == nil {
		old = &Access{}
	}
	return &Access{
		Revoked: patchList(old.Revoked, d.Revoked), Quotas: patchMap(old.Quotas, d.Quotas), Scrapers: patchMap(old.Scrapers, d.Scrapers),
	}
}

// patchList merges changes into a sorted list.
func patchList(old []string, listed map[string]bool) []string {
	if len(listed) == 0 {
		return old
	}
	next := make([]string, 0, len(old)+len(listed))
	for _, id := range slices.Sorted(maps.Keys(listed)) {
		i, found := slices.BinarySearch(old, id)
		next = append(next, old[:i]...)
		if found {
			i++
		}
		old = old[i:]
		if listed[id] {
			next = append(next, id)
		}
	}
	if len(next)+len(old) == 0 {
		return nil
	}
	return append(next, old...)
}

func patchMap[V any](old map[string]V, changed map[string]*V) map[string]V {
	if len(changed) == 0 {
		return old
	}
	next := maps.Clone(old)
	if next == nil {
		next = map[string]V{}
	}
	for name, v := range changed {
		if v == nil {
			delete(next, name)
		} else {
			next[name] = *v
		}
	}
	if len(next) == 0 {
		return nil
	}
	return next
}
