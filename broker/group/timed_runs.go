// SPDX-License-Identifier: Apache-2.0

package group

import (
	"cmp"
	"slices"
)

const (
	maxTimedRuns  = 1 << 15 // in one shard
	timedRunBytes = 80      // estimated heap bytes, including spare capacity
)

// timedRun is the messages with offsets in [Offset, to). They are due at the same time, and have all expired
// by Expires unless that is 0. The other fields are those of the first.
type timedRun struct {
	Message
	to uint64
}

func (r timedRun) merged() bool { return r.to-r.Offset > 1 }

// timedRuns lists messages with a TTL or a delay, within the groups' memory budget. A stream whose records
// have the same TTL needs one run for each minute.
type timedRuns struct {
	env   *env
	list  []timedRun // by offset
	apart bool       // each message gets its own run
}

// full reports whether no run may be added. Half of the budget is left for deliveries.
func (t *timedRuns) full() bool {
	memory := t.env.memory
	return len(t.list) >= maxTimedRuns || (len(t.list) >= minLookAhead && memory.Used() >= memory.limit/2)
}

// add adds a message after all others, unless it has neither a TTL nor a running delay.
func (t *timedRuns) add(m Message) {
	if m.Due <= t.env.asOf {
		m.Due = 0
	}
	if m.Due == 0 && m.Expires == 0 {
		return
	}
	if len(t.list) > 0 && !t.apart {
		last := &t.list[len(t.list)-1]
		if last.to == m.Offset && last.Due == m.Due && t.period(last.Expires) == t.period(m.Expires) {
			last.to++
			last.Expires = max(last.Expires, m.Expires) // no message may expire early
			return
		}
	}
	t.list = append(t.list, timedRun{m, m.Offset + 1})
	t.env.memory.used.Add(timedRunBytes)
}

// appendTime returns the append time of a message that begins a run, or else 0. Runs expire whole, so a
// backlog that is expiring begins with such a message.
func (t *timedRuns) appendTime(offset uint64) int64 {
	i, ok := slices.BinarySearchFunc(t.list, offset, func(r timedRun, o uint64) int { return cmp.Compare(r.Offset, o) })
	if !ok {
		return 0
	}
	return t.list[i].AppendTime
}

// period is equal for the expiry times that may share a run.
func (t *timedRuns) period(expires int64) int64 {
	switch {
	case expires == 0:
		return -1
	case expires <= t.env.asOf:
		return 0
	default:
		return 1 + expires/SweepEvery
	}
}

func (t *timedRuns) deleteFunc(ended func(timedRun) bool) {
	before := len(t.list)
	t.list = slices.DeleteFunc(t.list, ended)
	if len(t.list) < cap(t.list)/4 {
		t.list = append([]timedRun(nil), t.list...)
	}
	t.env.memory.used.Add(int64(len(t.list)-before) * timedRunBytes)
}

func (t *timedRuns) clear() {
	if len(t.list) > 0 {
		t.deleteFunc(func(timedRun) bool { return true })
	}
}
