// SPDX-License-Identifier: Apache-2.0

package batch

import "slices"

// GroupFields is a set of the fields of [GroupSettings]. It has no bit for Paused, Filter, DeleteAfter and
// Throttle, which an update can keep without one.
type GroupFields uint8

// The fields. Their values are sent.
const (
	GroupAckWait GroupFields = 1 << iota
	GroupMaxAttempts
	GroupBackoff
	GroupOrderByKey
	GroupFairKeys
	GroupDeadExpired
	GroupPriorityAge
	GroupMaxDead
)

// EqualFields returns the fields in which s and other agree.
func (s GroupSettings) EqualFields(other GroupSettings) (equal GroupFields) {
	add := func(field GroupFields, same bool) {
		if same {
			equal |= field
		}
	}
	add(GroupAckWait, s.AckWait == other.AckWait)
	add(GroupMaxAttempts, s.MaxAttempts == other.MaxAttempts)
	add(GroupBackoff, slices.Equal(s.Backoff, other.Backoff))
	add(GroupOrderByKey, s.OrderByKey == other.OrderByKey)
	add(GroupFairKeys, s.FairKeys == other.FairKeys)
	add(GroupDeadExpired, s.DeadExpired == other.DeadExpired)
	add(GroupPriorityAge, s.PriorityAge == other.PriorityAge)
	add(GroupMaxDead, s.MaxDead == other.MaxDead)
	return equal
}

// WithFields returns s with some fields of other.
func (s GroupSettings) WithFields(fields GroupFields, other GroupSettings) GroupSettings {
	copyIf(fields&GroupAckWait, &s.AckWait, other.AckWait)
	copyIf(fields&GroupMaxAttempts, &s.MaxAttempts, other.MaxAttempts)
	copyIf(fields&GroupBackoff, &s.Backoff, other.Backoff)
	copyIf(fields&GroupOrderByKey, &s.OrderByKey, other.OrderByKey)
	copyIf(fields&GroupFairKeys, &s.FairKeys, other.FairKeys)
	copyIf(fields&GroupDeadExpired, &s.DeadExpired, other.DeadExpired)
	copyIf(fields&GroupPriorityAge, &s.PriorityAge, other.PriorityAge)
	copyIf(fields&GroupMaxDead, &s.MaxDead, other.MaxDead)
	return s
}

func copyIf[F ~uint8, T any](field F, to *T, value T) {
	if field != 0 {
		*to = value
	}
}
