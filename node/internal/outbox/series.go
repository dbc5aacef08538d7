// SPDX-License-Identifier: Apache-2.0

package outbox

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"margay.dev/internal/audit"
)

const (
	// maxEqual is the number of a series' commands that get an entry each. Kafka Streams trims every 30 s,
	// and would otherwise displace all other entries within days.
	maxEqual = 10
	// summaryInterval is how long one entry counts further commands. A pause of that length ends a series.
	summaryInterval = time.Hour
	// maxSummaries bounds the entries that count at once, so that they cannot fill the outbox.
	maxSummaries = 512
	maxSeries    = 4096
)

// seriesKey is what equal commands have in common. It lacks the positions, which differ in each trim.
type seriesKey struct{ actor, subject, address, action, resource string }

// series is a run of equal commands.
type series struct {
	commands int
	active   time.Time // when its latest part began

	// These fields describe the latest command.
	entry     *entry // nil if the outbox was full
	requestID string
	shards    map[uint32]string // the detail of each shard's part
	unsharded string            // the detail of a command without shards
}

type seriesTable map[seriesKey]*series

// of returns the series that a command belongs to.
func (t seriesTable) of(c audit.Command, now time.Time) *series {
	key := seriesKey{c.Actor, c.Subject, c.Address, c.Action, c.Path}
	s := t[key]
	if s != nil && now.Sub(s.active) < summaryInterval {
		return s
	}
	if len(t) >= maxSeries {
		t.forgetOlderHalf()
	}
	s = &series{}
	t[key] = s
	return s
}

// forgetOlderHalf loses no entry. The next commands of those series only get an entry each again.
func (t seriesTable) forgetOlderHalf() {
	keys := slices.SortedFunc(maps.Keys(t), func(a, b seriesKey) int { return t[a].active.Compare(t[b].active) })
	for _, key := range keys[:len(keys)/2] {
		delete(t, key)
	}
}

// continues reports whether c is another shard's part of the latest command. Not all frames have an id
// that would tell.
func (s *series) continues(c audit.Command, now time.Time) bool {
	if _, repeated := s.shards[c.Shard]; repeated || !c.HasShard || len(s.shards) == 0 || c.RequestID != s.requestID {
		return false
	}
	if e := s.entry; e != nil && (e.state != open || !e.isSummary()) {
		return e.state == open
	}
	// A summary stays open between commands, and a command that overflowed has no entry.
	return now.Sub(s.active) < mergeWindow || s.entry != nil && s.entry.running > 0
}

// begin starts the series' next command.
func (s *series) begin(c audit.Command) {
	s.commands++
	s.requestID, s.shards, s.unsharded = c.RequestID, map[uint32]string{}, ""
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

// detail describes the latest command, such as "shards=0-2 before=12,9,7". If all shards have the same
// value, it appears once.
func (s *series) detail() string {
	if len(s.shards) == 0 {
		return s.unsharded
	}
	shards := slices.Sorted(maps.Keys(s.shards))
	first := s.shards[shards[0]]
	name, _, _ := strings.Cut(first, "=")
	values, same := []string{first}, true
	for _, shard := range shards[1:] {
		same = same && s.shards[shard] == first
		values = append(values, cmp.Or(strings.TrimPrefix(s.shards[shard], name+"="), "-"))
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
