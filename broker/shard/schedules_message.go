// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"encoding/hex"
	"slices"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// scheduleMessage returns a builder that holds a schedule's message. request is the id of a manual run,
// or nil for a tick.
func scheduleMessage(name string, s *batch.ScheduleSettings, tick time.Time, request []byte, limits batch.Limits) (*batch.Builder, error) {
	own, err := batch.ParseHeaders(s.Headers, nil)
	if err != nil {
		return nil, err
	}
	var headers []batch.Header
	if request != nil {
		headers = []batch.Header{
			{Key: batch.DedupHeader, Value: hex.AppendEncode([]byte("run-"), request)},
			{Key: batch.ManualHeader, Value: []byte("true")},
		}
	}
	headers = append(headers,
		batch.Header{Key: batch.ScheduleHeader, Value: []byte(name)},
		batch.Header{Key: batch.TickHeader, Value: tick.AppendFormat(nil, batch.TickLayout)},
	)
	r := batch.Record{
		Key: []byte(name), Value: s.Value, Headers: append(headers, own...), Timestamp: tick.UnixMicro(),
		TTL: time.Duration(s.TTL) * time.Microsecond, Priority: s.Priority,
	}
	if r.Value == nil {
		r.Value = []byte{} // not a tombstone
	}
	builder := batch.NewBuilder(limits)
	return builder, builder.Add(r)
}

// tickOf returns the tick of a schedule's batch, with the UTC offset that its leader gave it.
func tickOf(b batch.Batch) time.Time {
	var r batch.Record
	_, _ = b.Records().Next(&r) // a leader has built the batch, and its checksum holds
	for _, h := range r.Headers {
		if h.Key != batch.TickHeader {
			continue
		}
		if tick, err := time.ParseInLocation(batch.TickLayout, string(h.Value), time.UTC); err == nil {
			return tick
		}
	}
	return time.UnixMicro(b.FirstTimestamp()).UTC()
}

// CheckScheduleMessage returns an error unless every message of a schedule is valid within the limits.
// A tick has no caller to which it could return that error.
func CheckScheduleMessage(name string, s *batch.ScheduleSettings, limits batch.Limits) *code.Error {
	if size := s.Size(); size > batch.MaxScheduleSettings {
		return code.New(code.TooLarge, "a schedule of %d bytes exceeds the size limit: store a large value elsewhere", size).
			With(code.DetailLimit, batch.MaxScheduleSettings)
	}
	own, err := batch.ParseHeaders(s.Headers, nil)
	if err != nil {
		return code.New(code.BadRequest, "the schedule's headers are invalid: %w", err)
	}
	for _, h := range own {
		if slices.Contains([]string{batch.ScheduleHeader, batch.TickHeader, batch.ManualHeader, batch.DedupHeader}, h.Key) {
			return code.New(code.BadRequest, "the header %q is reserved in a schedule's message", h.Key)
		}
	}
	// A manual run has the most headers, and this tick has the longest text.
	longest := time.UnixMilli(1).In(time.FixedZone("", 3600))
	if _, err := scheduleMessage(name, s, longest, make([]byte, 16), limits); err != nil {
		return code.New(code.TooLarge, "the schedule's message, with the four headers that the broker may add, is too large: %w", err)
	}
	return nil
}
