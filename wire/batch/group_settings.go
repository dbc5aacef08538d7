// SPDX-License-Identifier: Apache-2.0

package batch

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// The bounds of a group's settings.
const (
	MinAckWait  = 100 * time.Millisecond
	MaxAckWait  = 12 * time.Hour
	MinBackoff  = time.Millisecond
	MaxBackoff  = 24 * time.Hour
	MaxBackoffs = 16
	MaxDead     = 100_000
	// MaxPriorityAge is the upper limit of [GroupSettings.PriorityAge].
	MaxPriorityAge = 24 * time.Hour
	// MinDeleteAfter and MaxDeleteAfter are the limits of [GroupSettings.DeleteAfter].
	MinDeleteAfter = time.Second
	MaxDeleteAfter = 365 * 24 * time.Hour
)

// GroupSettings control how a group delivers messages. Durations are in microseconds.
type GroupSettings struct {
	AckWait     uint64   // time allowed to settle a message or extend its claim
	MaxAttempts uint32   // attempts before a message becomes a dead letter; 0 = unlimited
	Backoff     []uint64 // delays before each retry; the last repeats; empty = no delay
	OrderByKey  bool     // deliver one message per key at a time
	FairKeys    bool     // serve keys round-robin
	Paused      bool     // deliver nothing
	DeadExpired bool     // dead-letter expired messages instead of settling them
	PriorityAge uint64   // wait after which a message overtakes higher priorities; 0 = never
	MaxDead     uint32   // number of dead letters at which delivery stops
	// Filter selects the group's messages. If it is nil in an update, the group keeps its filter.
	Filter *KeyFilter
	// DeleteAfter is the time without a consumer after which the group is deleted. If it is nil in an update,
	// the group keeps its value, and zero makes the group permanent. The value is shared between copies, so it
	// must not change.
	DeleteAfter *uint64
	// Throttle limits the group's deliveries. If it is nil in an update, the group keeps its throttle, and an
	// empty one removes that. The value is shared between copies, so it must not change.
	Throttle *Throttle
}

// Temporary reports whether the group is deleted after a time without a consumer.
func (s GroupSettings) Temporary() bool { return s.DeleteAfter != nil && *s.DeleteAfter > 0 }

// DefaultGroupSettings returns the settings of a group that specifies none.
func DefaultGroupSettings() GroupSettings {
	us := func(d time.Duration) uint64 { return uint64(d / time.Microsecond) }
	return GroupSettings{
		AckWait: us(30 * time.Second), MaxAttempts: 10, PriorityAge: us(time.Minute), MaxDead: 10_000,
		Backoff: []uint64{us(100 * time.Millisecond), us(time.Second), us(5 * time.Second), us(30 * time.Second), us(time.Minute)},
	}
}

// Validate reports all settings that are out of bounds. Settings read from a log are not validated,
// because a later release may have other bounds.
func (s GroupSettings) Validate() error {
	var faults []string
	within := func(name string, us uint64, least, most time.Duration) {
		if us < uint64(least/time.Microsecond) || us > uint64(most/time.Microsecond) {
			faults = append(faults, fmt.Sprintf("%s of %s must be between %v and %v", name, inMicros(us), least, most))
		}
	}
	within("ack wait", s.AckWait, MinAckWait, MaxAckWait)
	if len(s.Backoff) > MaxBackoffs {
		faults = append(faults, fmt.Sprintf("backoff has %d delays, at most %d are allowed", len(s.Backoff), MaxBackoffs))
	}
	for i, us := range s.Backoff[:min(len(s.Backoff), MaxBackoffs)] {
		within(fmt.Sprintf("backoff %d", i+1), us, MinBackoff, MaxBackoff)
	}
	within("priority age", s.PriorityAge, 0, MaxPriorityAge)
	if s.MaxDead < 1 || s.MaxDead > MaxDead {
		faults = append(faults, fmt.Sprintf("the limit of %d dead letters must be between 1 and %d", s.MaxDead, MaxDead))
	}
	if s.Temporary() {
		within("delete after", *s.DeleteAfter, MinDeleteAfter, MaxDeleteAfter)
	}
	if err := s.Filter.Validate(); err != nil {
		faults = append(faults, err.Error())
	}
	if err := s.Throttle.Validate(); err != nil {
		faults = append(faults, err.Error())
	}
	if len(faults) == 0 {
		return nil
	}
	return fmt.Errorf("group settings: %s", strings.Join(faults, "; "))
}

// inMicros formats microseconds, which may exceed the range of a time.Duration.
func inMicros(us uint64) string {
	if us > maxScheduleUs {
		return fmt.Sprintf("%dµs", us)
	}
	return (time.Duration(us) * time.Microsecond).String()
}

// Flags of settings, one bit each.
const (
	settingOrderByKey = 1 << iota
	settingFairKeys
	settingPaused
	settingDeadExpired
	settingFilter
	settingDeleteAfter
	settingThrottle
	knownSettings = 1<<iota - 1
)

func (s GroupSettings) flags() (flags byte) {
	for _, x := range []struct {
		set  bool
		flag byte
	}{{s.OrderByKey, settingOrderByKey}, {s.FairKeys, settingFairKeys}, {s.Paused, settingPaused}, {s.DeadExpired, settingDeadExpired}} {
		if x.set {
			flags |= x.flag
		}
	}
	if s.Filter != nil {
		flags |= settingFilter
	}
	if s.DeleteAfter != nil {
		flags |= settingDeleteAfter
	}
	if s.Throttle != nil {
		flags |= settingThrottle
	}
	return flags
}

// AppendTo appends the settings in the encoding of control entries and frames. It writes at most
// [MaxBackoffs] backoff delays.
func (s GroupSettings) AppendTo(dst []byte) []byte {
	dst = appendUvarint(dst, s.AckWait)
	dst = appendUvarint(dst, uint64(s.MaxAttempts))
	backoff := s.Backoff[:min(len(s.Backoff), MaxBackoffs)]
	dst = appendUvarint(dst, uint64(len(backoff)))
	for _, us := range backoff {
		dst = appendUvarint(dst, us)
	}
	dst = append(dst, s.flags())
	dst = appendUvarint(dst, s.PriorityAge)
	dst = appendUvarint(dst, uint64(s.MaxDead))
	if s.Filter != nil {
		dst = s.Filter.appendTo(dst)
	}
	if s.DeleteAfter != nil {
		dst = appendUvarint(dst, *s.DeleteAfter)
	}
	if s.Throttle != nil {
		dst = s.Throttle.appendTo(dst)
	}
	return dst
}

// Size returns the number of bytes that AppendTo appends.
func (s GroupSettings) Size() int {
	backoff := s.Backoff[:min(len(s.Backoff), MaxBackoffs)]
	n := uvarintSize(s.AckWait) + uvarintSize(uint64(s.MaxAttempts)) + uvarintSize(uint64(len(backoff))) + 1 +
		uvarintSize(s.PriorityAge) + uvarintSize(uint64(s.MaxDead)) + s.Filter.Size()
	for _, us := range backoff {
		n += uvarintSize(us)
	}
	if s.DeleteAfter != nil {
		n += uvarintSize(*s.DeleteAfter)
	}
	if s.Throttle != nil {
		n += s.Throttle.size()
	}
	return n
}

// ReadGroupSettings parses the settings at the start of p, and returns the number of bytes read.
func ReadGroupSettings(p []byte) (GroupSettings, int, error) {
	c := cursor{b: p}
	s := parseGroupSettings(&c)
	if c.err != nil {
		return GroupSettings{}, 0, fault("read group settings", c.at, c.err)
	}
	return s, c.pos, nil
}

func parseGroupSettings(c *cursor) GroupSettings {
	s := GroupSettings{AckWait: c.uvarint(), MaxAttempts: c.u32()}
	n := c.length()
	if n > MaxBackoffs {
		c.fail(ErrEntry)
	}
	for ; n > 0 && c.err == nil; n-- {
		s.Backoff = append(s.Backoff, c.uvarint())
	}
	flags := c.upTo(knownSettings)
	s.OrderByKey, s.FairKeys = flags&settingOrderByKey != 0, flags&settingFairKeys != 0
	s.Paused, s.DeadExpired = flags&settingPaused != 0, flags&settingDeadExpired != 0
	s.PriorityAge, s.MaxDead = c.uvarint(), c.u32()
	if flags&settingFilter != 0 {
		s.Filter = new(parseKeyFilter(c))
	}
	if flags&settingDeleteAfter != 0 {
		s.DeleteAfter = new(c.uvarint())
	}
	if flags&settingThrottle != 0 {
		s.Throttle = &Throttle{Group: parseThrottleLimits(c), Key: parseThrottleLimits(c)}
	}
	return s
}

// GroupTotals counts a group's outcomes since offset Base.
type GroupTotals struct {
	Acked, Expired, Cancelled, Lost, Discarded uint64
	Dead                                       uint64 // messages that ever became dead letters
	Redriven                                   uint64
	Attempts                                   uint64 // attempts that ended without an ack
	Base                                       uint64 // the offset at which the counting began
}

func (t *GroupTotals) fields() [9]*uint64 {
	return [9]*uint64{&t.Acked, &t.Expired, &t.Cancelled, &t.Lost, &t.Discarded, &t.Dead, &t.Redriven, &t.Attempts, &t.Base}
}

// AppendTo appends the totals in the encoding of control entries and frames.
func (t GroupTotals) AppendTo(dst []byte) []byte {
	for _, v := range t.fields() {
		dst = appendUvarint(dst, *v)
	}
	return dst
}

// Size returns the number of bytes that AppendTo appends.
func (t GroupTotals) Size() (n int) {
	for _, v := range t.fields() {
		n += uvarintSize(*v)
	}
	return n
}

// ReadGroupTotals parses the totals at the start of p, and returns the number of bytes read.
func ReadGroupTotals(p []byte) (GroupTotals, int, error) {
	c := cursor{b: p}
	t := parseGroupTotals(&c)
	if c.err != nil {
		return GroupTotals{}, 0, fault("read group totals", c.at, c.err)
	}
	return t, c.pos, nil
}

func parseGroupTotals(c *cursor) (t GroupTotals) {
	for _, v := range t.fields() {
		*v = c.uvarint()
	}
	return t
}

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
