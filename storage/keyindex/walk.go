// SPDX-License-Identifier: Apache-2.0

package keyindex

import "strings"

// Ascend calls f for each key with the prefix, in byte order, until f returns false. If hasAfter is
// set, it starts after the given key. Ascend blocks the writer, so f must be quick and must not
// call the index. Read large ranges in pages.
func (x *Index) Ascend(prefix, after string, hasAfter bool, f func(key string, e Entry) bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	from := prefix
	if hasAfter && after >= prefix {
		from = after
	}
	tree(x.ordered).Ascend(&item{key: from}, func(it *item) bool {
		if hasAfter { // only the first key can be equal, and comparing the others costs cache misses
			if hasAfter = false; it.key == after {
				return true
			}
		}
		return strings.HasPrefix(it.key, prefix) && f(it.key, it.Entry)
	})
}

// Due calls f for up to limit entries that have expired at now, earliest first, until f returns
// false. It does not remove them. f has the same restrictions as in [Index.Ascend].
func (x *Index) Due(now int64, limit int, f func(key string, e Entry) bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	tree(x.due).Scan(func(it *item) bool {
		if it.Until > now || limit <= 0 {
			return false
		}
		limit--
		return f(it.key, it.Entry)
	})
}

// NextDue returns the earliest expiry time, or 0 if no entry expires.
func (x *Index) NextDue() int64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if it, ok := tree(x.due).Min(); ok {
		return it.Until
	}
	return 0
}
