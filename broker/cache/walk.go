// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"strings"

	"margay.dev/storage/keyindex"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// walk iterates in key order over the keys that match a filter. It holds the index's lock for one
// page at a time, and never during a log read.
type walk struct {
	filter   wire.Filter
	prefix   string // shared by all matching keys
	all      bool   // every key with the prefix matches
	after    string
	hasAfter bool
}

func walkOf(f wire.Filter) *walk {
	w := &walk{filter: f}
	w.prefix, w.all = prefixOf(f)
	return w
}

// prefixOf returns the prefix shared by all keys that match f, and reports whether every key with
// that prefix matches.
func prefixOf(f wire.Filter) (prefix string, all bool) {
	switch f.Kind {
	case wire.FilterAll:
		return "", true
	case wire.FilterPrefix:
		return f.Value, true
	case wire.FilterExact:
	case wire.FilterPattern:
		if i := strings.IndexAny(f.Value, "+#"); i >= 0 {
			prefix = f.Value[:i]
			if f.Value[i] == '#' {
				prefix = strings.TrimSuffix(prefix, "/") // a/# also matches a
			}
			return prefix, false
		}
	}
	return f.Value, false
}

// page examines up to looked keys, and calls each for those that match and have a value. It reports
// whether more keys may follow.
func (w *walk) page(r *reading, looked int, each func(key string, e keyindex.Entry)) (more bool) {
	if w.filter.Kind == wire.FilterExact || (w.filter.Kind == wire.FilterPattern && w.prefix == w.filter.Value) {
		if w.hasAfter && w.after >= w.filter.Value {
			return false
		}
		if e, ok := r.lookup([]byte(w.filter.Value)); ok {
			each(w.filter.Value, e)
		}
		return false
	}
	r.keys.Ascend(w.prefix, w.after, w.hasAfter, func(key string, e keyindex.Entry) bool {
		if looked == 0 {
			more = true
			return false
		}
		looked--
		w.after, w.hasAfter = key, true
		if w.selects(key) && !r.absent.is(&e) {
			each(key, e)
		}
		return true
	})
	return more
}

// selects reports whether the walk returns a key that has its prefix.
func (w *walk) selects(key string) bool {
	return (w.all || w.filter.Matches([]byte(key))) && !batch.Hides(w.filter.Value, key)
}
