// SPDX-License-Identifier: Apache-2.0

package records

import (
	"margay.dev/wire/batch"
	"margay.dev/wire/kafkaextras"
)

const (
	noTimestamp = -1
	// maxMillis bounds the timestamps that are stored as microseconds, so that their differences fit.
	maxMillis = (1<<62 - 1) / 1000
)

func fitsMicros(millis int64) bool {
	return millis != noTimestamp && millis >= -maxMillis && millis <= maxMillis
}

// appendExtras appends the value of [kafkaextras.Header] for a Kafka record, and reports whether the record
// needs that header.
func appendExtras(dst []byte, millis int64, appended bool, headers []batch.Header) (value []byte, needed bool) {
	// Fetching shows a negative timestamp only if the header has it, because native ones become 0.
	t := kafkaextras.Time{Millis: millis, HasMillis: millis < 0 || millis > maxMillis, Appended: appended}
	dst = kafkaextras.Append(dst, t, headers)
	reserved := len(headers) > 0 && (headers[0].Key == batch.DedupHeader || headers[0].Key == kafkaextras.Header)
	return dst, len(dst) > 0 || reserved
}

// restore turns a stored record into what Kafka clients see, and returns its timestamp in
// milliseconds, and whether that is a source's append time. Afterwards, a header's value is nil only if it is null.
func restore(r *batch.Record) (millis int64, appended bool) {
	millis = max(r.Timestamp/1000, 0) // some clients reject negative timestamps
	if len(r.Headers) > 0 && r.Headers[0].Key == batch.DedupHeader {
		r.Headers = r.Headers[1:] // a native record's dedup id, which is no header to native readers either
	}
	t, ok := kafkaextras.Apply(r.Headers)
	if !ok {
		return millis, false
	}
	r.Headers = r.Headers[1:]
	if t.HasMillis {
		return t.Millis, t.Appended
	}
	return millis, t.Appended
}
