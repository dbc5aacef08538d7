// SPDX-License-Identifier: Apache-2.0

package topicconfig

import (
	"cmp"
	"math"
	"time"

	"margay.dev/wire/control"
)

// The values of message.timestamp.type.
const (
	createTime    = "CreateTime"
	logAppendTime = "LogAppendTime"
)

// defaultTombstones is Kafka's default for delete.retention.ms.
const defaultTombstones = 24 * time.Hour

// segmentsPerAge is the number of segments into which a log without a SegmentAge divides its MaxAge.
const segmentsPerAge = 8

// fields holds the settings of a log that configs select, apart from Keep.
type fields struct {
	maxAge, ttl, segmentAge, tombstones, compactionLag time.Duration
	maxBytes, segmentBytes                             int64
	appendTimestamps                                   bool

	tiered        bool
	localMaxAge   time.Duration
	localMaxBytes int64
}

// fieldsFor translates overrides. A value that the log cannot hold is rounded so that records stay
// longer, which Kafka's retention allows too.
func (t *Table) fieldsFor(o Overrides) fields {
	number := func(name string) int64 {
		if text, ok := o[name]; ok {
			return parse(text)
		}
		return parse(t.row(name).fallback)
	}
	f := fields{appendTimestamps: o[timestampType] == logAppendTime}
	if text, ok := o[segmentBytes]; ok {
		f.segmentBytes = max(parse(text), control.MinSegmentBytes)
	}
	p := o.policy()
	if p.Compact {
		f.tombstones = duration(number(tombstoneMillis))
		f.compactionLag = duration(number(minCompactionLag))
	}
	switch {
	case p.Delete && p.Compact:
		f.ttl = ageLimit(number(retentionMillis))
	case p.Delete:
		f.maxAge = ageLimit(number(retentionMillis))
		if n := number(retentionBytes); n >= 0 && n < math.MaxInt64 {
			f.maxBytes = max(n, cmp.Or(f.segmentBytes, control.MinMaxBytes))
		}
	}
	if o[remoteStorage] == "true" { // otherwise Kafka ignores the local limits too
		f.tiered, f.localMaxAge = true, ageLimit(number(localMillis))
		if n := number(localBytes); n >= 0 && n < math.MaxInt64 {
			f.localMaxBytes = max(n, cmp.Or(f.segmentBytes, control.MinMaxBytes))
		}
	}
	if text, ok := o[segmentMillis]; ok {
		f.segmentAge = ageLimit(parse(text))
	}
	if f.maxAge > 0 && f.segmentAge > f.maxAge/segmentsPerAge && f.segmentAge > control.MinSegmentAge {
		// Kafka deletes even the newest segment once its records have expired. Margay deletes only
		// closed segments, so a high segment.ms must not replace the log's earlier default.
		f.segmentAge = 0
	}
	return f
}

// duration converts milliseconds, up to the longest time that a log holds.
func duration(millis int64) time.Duration {
	return time.Duration(min(millis, control.MaxTTL.Milliseconds())) * time.Millisecond
}

// ageLimit converts milliseconds to a limit of which zero means none.
func ageLimit(millis int64) time.Duration {
	if millis < 0 || millis > control.MaxTTL.Milliseconds() {
		return 0
	}
	return max(duration(millis), control.MinMaxAge)
}

// update sets the fields of l that a change of its overrides affects. It leaves the others alone,
// because an operator may have given them values that no config translates to.
func (t *Table) update(l *control.Log, next Overrides) {
	old := t.Overrides(l)
	before, after := t.fieldsFor(old), t.fieldsFor(next)
	edited := func(name string) bool { return old[name] != next[name] || old.policy() != next.policy() }
	change(&l.MaxAge, edited(retentionMillis), before.maxAge, after.maxAge)
	if old.policy().Delete || next.policy().Delete { // otherwise the TTL is only for native records
		change(&l.TTL, edited(retentionMillis), before.ttl, after.ttl)
	}
	change(&l.SegmentAge, edited(segmentMillis), before.segmentAge, after.segmentAge)
	change(&l.TombstoneRetention, edited(tombstoneMillis), before.tombstones, after.tombstones)
	change(&l.CompactionLag, edited(minCompactionLag), before.compactionLag, after.compactionLag)
	change(&l.MaxBytes, edited(retentionBytes), before.maxBytes, after.maxBytes)
	change(&l.SegmentBytes, edited(segmentBytes), before.segmentBytes, after.segmentBytes)
	change(&l.LocalMaxAge, old[localMillis] != next[localMillis], before.localMaxAge, after.localMaxAge)
	change(&l.LocalMaxBytes, old[localBytes] != next[localBytes], before.localMaxBytes, after.localMaxBytes)
	l.AppendTimestamps, l.Tiered = after.appendTimestamps, after.tiered
	l.ImportSource = next[importSource]
}

func change[T comparable](field *T, edited bool, before, after T) {
	if edited || before != after {
		*field = after
	}
}

// reconcile replaces the overrides that do not translate to the settings of l. The order matters:
// the translation of a later config depends on the earlier ones.
func (t *Table) reconcile(o Overrides, l *control.Log) {
	set := func(name, value string, isDefault bool) {
		o[name] = value
		if isDefault {
			delete(o, name)
		}
	}
	set(importSource, l.ImportSource, !l.Importing())
	if text := policyText(l); text != o[cleanupPolicy] {
		set(cleanupPolicy, text, text == "delete")
	}
	f := t.fieldsFor(o)
	if age := max(l.MaxAge, l.KafkaRetention()); age != max(f.maxAge, f.ttl) {
		set(retentionMillis, formatLimit(ceilMillis(age)), age == t.broker.Retention)
	}
	if l.SegmentBytes != f.segmentBytes {
		set(segmentBytes, format(l.SegmentBytes), l.SegmentBytes == 0)
	}
	if l.TombstoneRetention != f.tombstones {
		set(tombstoneMillis, format(ceilMillis(l.TombstoneRetention)), l.TombstoneRetention == defaultTombstones)
	}
	if l.CompactionLag != f.compactionLag {
		set(minCompactionLag, format(ceilMillis(l.CompactionLag)), l.CompactionLag == 0)
	}
	if l.AppendTimestamps != f.appendTimestamps {
		set(timestampType, logAppendTime, !l.AppendTimestamps)
	}
	if l.Tiered != f.tiered {
		set(remoteStorage, "true", !l.Tiered)
	}
	f = t.fieldsFor(o)
	if l.LocalMaxAge != f.localMaxAge {
		set(localMillis, format(ceilMillis(l.LocalMaxAge)), l.LocalMaxAge == 0)
	}
	if l.LocalMaxBytes != f.localMaxBytes {
		set(localBytes, format(l.LocalMaxBytes), l.LocalMaxBytes == 0)
	}
	if l.MaxBytes != f.maxBytes {
		set(retentionBytes, format(l.MaxBytes), l.MaxBytes == 0)
	}
	if l.SegmentAge != f.segmentAge {
		set(segmentMillis, format(ceilMillis(l.SegmentAge)), l.SegmentAge == 0)
	}
}

func ceilMillis(d time.Duration) int64 {
	if d%time.Millisecond != 0 {
		return d.Milliseconds() + 1
	}
	return d.Milliseconds()
}

func defaultSegmentBytes(l *control.Log) string {
	unset := *l
	unset.SegmentBytes = 0
	return format(unset.SegmentSize())
}

func defaultSegmentMillis(l *control.Log) string {
	if l.MaxAge == 0 {
		return maxLong
	}
	return format(ceilMillis(l.MaxAge / segmentsPerAge))
}
