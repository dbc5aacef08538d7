// SPDX-License-Identifier: Apache-2.0

package spool

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"margay.dev/internal/audit"
)

// maxRecent bounds a [recent].
const maxRecent = 4096

// recent holds the values that were used within [summaryInterval].
type recent[K comparable, V any] map[K]*usedValue[V]

type usedValue[V any] struct {
	value V
	used  time.Time
}

// of returns a key's value, which is zero after a pause.
func (t recent[K, V]) of(key K, now time.Time) *V {
	v := t[key]
	if v == nil || now.Sub(v.used) >= summaryInterval {
		if len(t) >= maxRecent {
			t.forgetOlderHalf()
		}
		v = &usedValue[V]{}
		t[key] = v
	}
	v.used = now
	return &v.value
}

// forgetOlderHalf loses no entry. The next commands with those keys only get an entry each again.
func (t recent[K, V]) forgetOlderHalf() {
	keys := slices.SortedFunc(maps.Keys(t), func(a, b K) int { return t[a].used.Compare(t[b].used) })
	for _, key := range keys[:len(keys)/2] {
		delete(t, key)
	}
}

// seriesKey is what equal commands have in common.
type seriesKey struct{ actor, subject, address, action, resource, detail string }

// seriesKeyOf leaves out positions, which differ in each trim and each shard. Any other detail says what the
// command changes, so a count must not hide it.
func seriesKeyOf(c audit.Command) seriesKey {
	key := seriesKey{c.Actor, c.Subject, c.Address, c.Action, c.Path, ""}
	if !c.HasShard || c.Action == audit.UpdateGroup {
		key.detail = c.Detail
	}
	return key
}

// series is a run of equal commands.
type series struct {
	active  time.Time // when its latest part began
	retried *entry    // the latest entry that was held to count the retries of a refused command
	summary *entry    // the latest entry that was held to count its commands that took effect

	// These fields describe the latest command.
	entry     *entry // nil if the spool was full
	requestID string
	*parts
}

// parts holds the details of one command.
type parts struct {
	shards    map[uint32]string // the detail of each shard's part
	unsharded string            // the detail of a command without shards
}

// continues reports whether c is another shard's part of the latest command. Not all frames have an id
// that would tell.
func (s *series) continues(c audit.Command, now time.Time) bool {
	if s.parts == nil || !c.HasShard || len(s.shards) == 0 || c.RequestID != s.requestID {
		return false
	}
	if _, repeated := s.shards[c.Shard]; repeated {
		return false
	}
	if s.entry == nil { // the command has overflowed
		return now.Sub(s.active) < mergeWindow
	}
	return s.entry.state == open
}

// begin starts the series' next command.
func (s *series) begin(c audit.Command) {
	s.requestID, s.parts = c.RequestID, &parts{shards: map[uint32]string{}}
}

// add notes a part of the latest command.
func (s *series) add(c audit.Command, now time.Time) {
	s.active = now
	if c.HasShard {
		s.shards[c.Shard] = c.Detail
	} else {
		s.unsharded = c.Detail
	}
}

// detail describes the command, such as "shards=0-2 before=12,9,7". If all shards have the same
// value, it appears once.
func (p *parts) detail() string {
	if len(p.shards) == 0 {
		return p.unsharded
	}
	shards := slices.Sorted(maps.Keys(p.shards))
	first := p.shards[shards[0]]
	name, _, _ := strings.Cut(first, "=")
	values, same := []string{first}, true
	for _, shard := range shards[1:] {
		same = same && p.shards[shard] == first
		values = append(values, cmp.Or(strings.TrimPrefix(p.shards[shard], name+"="), "-"))
	}
	if same {
		values = values[:1]
	}
	return audit.CleanDetail(strings.TrimSpace("shards=" + ranges(shards) + " " + strings.Join(values, ",")))
}

// ranges formats ascending numbers as in "0-2,5".
func ranges(numbers []uint32) string {
	var parts []string
	for len(numbers) > 0 {
		n := 1
		for n < len(numbers) && numbers[n] == numbers[n-1]+1 {
			n++
		}
		part := fmt.Sprint(numbers[0])
		if n > 1 {
			part += fmt.Sprint("-", numbers[n-1])
		}
		parts, numbers = append(parts, part), numbers[n:]
	}
	return strings.Join(parts, ",")
}
