// SPDX-License-Identifier: Apache-2.0

package batch

import (
	"bytes"
	"time"
)

// The headers that a leader puts first in each message of a schedule.
const (
	// ScheduleHeader holds the schedule's name.
	ScheduleHeader = "margay-schedule"
	// TickHeader holds the time at which the message was due, in [TickLayout].
	TickHeader = "margay-tick"
	// ManualHeader is "true" if the message was pushed on request. Its tick is the time of that request.
	ManualHeader = "margay-manual"

	// TickLayout is RFC 3339 with the offset of the schedule's time zone.
	TickLayout = time.RFC3339Nano
)

// MaxScheduleSettings limits the encoded [ScheduleSettings], in bytes. Every checkpoint of the shard
// repeats them.
const MaxScheduleSettings = 64 << 10

// ScheduleSettings states when a schedule pushes, and what. The key of its messages is its name.
type ScheduleSettings struct {
	Cron     string // cron expression; empty with an interval
	Zone     string // IANA time zone of Cron; empty means UTC
	Every    uint64 // interval in microseconds; 0 with a cron expression
	TTL      uint64 // TTL of each message, in microseconds; 0 for none
	Priority uint8
	Headers  []byte // a header section, see [AppendHeaders]
	Value    []byte
}

// Size returns the size of the encoded settings.
func (s *ScheduleSettings) Size() int {
	n := uvarintSize(s.Every) + uvarintSize(s.TTL) + 1
	for _, size := range [...]int{len(s.Cron), len(s.Zone), len(s.Headers), len(s.Value)} {
		n += uvarintSize(uint64(size)) + size
	}
	return n
}

// AppendTo appends the encoded settings.
func (s *ScheduleSettings) AppendTo(dst []byte) []byte {
	dst = appendString(appendString(dst, s.Cron), s.Zone)
	dst = appendUvarint(appendUvarint(dst, s.Every), s.TTL)
	dst = append(dst, s.Priority)
	dst = append(appendUvarint(dst, uint64(len(s.Headers))), s.Headers...)
	return append(appendUvarint(dst, uint64(len(s.Value))), s.Value...)
}

// ReadScheduleSettings parses the settings at the start of p, and returns a copy and their size. It does
// not check the timetable or the header section.
func ReadScheduleSettings(p []byte) (ScheduleSettings, int, error) {
	c := cursor{b: p}
	s := parseScheduleSettings(&c)
	if c.err != nil {
		return ScheduleSettings{}, 0, fault("read schedule settings", c.at, c.err)
	}
	return s, c.pos, nil
}

func parseScheduleSettings(c *cursor) ScheduleSettings {
	s := ScheduleSettings{Cron: c.str(), Zone: c.str(), Every: c.uvarint(), TTL: c.uvarint(), Priority: c.upTo(MaxPriority)}
	if s.Every > maxScheduleUs || s.TTL > maxScheduleUs {
		c.fail(ErrEntry)
	}
	for _, field := range [...]*[]byte{&s.Headers, &s.Value} {
		if n := c.length(); n > 0 {
			*field = bytes.Clone(c.bytes(n))
		}
	}
	return s
}

// Schedule is the state of a schedule. The newest entry for a name applies. It needs the cluster's format
// version 5.
//
// It also announces that each later record batch with its ID as the producer id is a tick. That batch
// sets After and Last to its [TickHeader], and Ticks to its producer sequence. One batch thus holds both
// the message and the fact that it was pushed.
type Schedule struct {
	ID      uint64 // random, not 0
	Name    string
	Removed bool
	Paused  bool
	// After is the time up to which no tick is owed, in Unix microseconds. AfterOffset is the UTC offset
	// that the schedule's zone was given for that time, in seconds.
	After, AfterOffset int64
	Last               int64  // the latest tick that was pushed, in Unix microseconds; 0 for none
	Ticks              uint64 // how many were pushed
	Settings           ScheduleSettings
}

// Type returns TypeSchedule.
func (Schedule) Type() EntryType { return TypeSchedule }

// AppendTo appends the entry's bytes.
func (e Schedule) AppendTo(dst []byte) []byte {
	dst = appendString(le.AppendUint64(dst, e.ID), e.Name)
	dst = appendBool(appendBool(dst, e.Removed), e.Paused)
	dst = appendVarint(appendVarint(dst, e.After), e.AfterOffset)
	dst = appendUvarint(appendVarint(dst, e.Last), e.Ticks)
	return e.Settings.AppendTo(dst)
}

func parseSchedule(c *cursor) Schedule {
	e := Schedule{
		ID: c.u64(), Name: c.str(), Removed: c.bool(), Paused: c.bool(), After: c.varint(), AfterOffset: c.varint(),
		Last: c.varint(), Ticks: c.uvarint(), Settings: parseScheduleSettings(c),
	}
	if e.ID == 0 {
		c.fail(ErrEntry)
	}
	return e
}

// ScheduleFields is a set of the fields of [ScheduleSettings].
type ScheduleFields uint8

// The fields. Their values are sent.
const (
	ScheduleTimetable ScheduleFields = 1 << iota // Cron and Every, which exclude each other
	ScheduleZone
	ScheduleTTL
	SchedulePriority
	ScheduleHeaders
	ScheduleValue

	AllScheduleFields = ScheduleValue<<1 - 1
)

// UnchangedFields returns the fields that a change from before to s leaves as they are.
func (s *ScheduleSettings) UnchangedFields(before *ScheduleSettings) (unchanged ScheduleFields) {
	add := func(field ScheduleFields, same bool) {
		if same {
			unchanged |= field
		}
	}
	sameTimetable := s.Cron == before.Cron && s.Every == before.Every
	add(ScheduleTimetable, sameTimetable)
	// An interval cannot have a zone, so a new one also removes a zone that was set concurrently.
	add(ScheduleZone, s.Zone == before.Zone && (sameTimetable || s.Every == 0))
	add(ScheduleTTL, s.TTL == before.TTL)
	add(SchedulePriority, s.Priority == before.Priority)
	add(ScheduleHeaders, bytes.Equal(s.Headers, before.Headers))
	add(ScheduleValue, bytes.Equal(s.Value, before.Value))
	return unchanged
}

// CopyFields gives s some fields of other. The two then share their headers or their value.
func (s *ScheduleSettings) CopyFields(fields ScheduleFields, other *ScheduleSettings) {
	copyIf(fields&ScheduleTimetable, &s.Cron, other.Cron)
	copyIf(fields&ScheduleTimetable, &s.Every, other.Every)
	copyIf(fields&ScheduleZone, &s.Zone, other.Zone)
	copyIf(fields&ScheduleTTL, &s.TTL, other.TTL)
	copyIf(fields&SchedulePriority, &s.Priority, other.Priority)
	copyIf(fields&ScheduleHeaders, &s.Headers, other.Headers)
	copyIf(fields&ScheduleValue, &s.Value, other.Value)
}
