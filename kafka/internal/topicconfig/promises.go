// SPDX-License-Identifier: Apache-2.0

package topicconfig

import (
	"fmt"
	"math"

	"margay.dev/wire/control"
)

// This file holds the reasons to refuse a well-formed value: it promises what the log does not do.

func refuseTrue(reason string) func(string, *control.Log, Policy) string {
	return func(value string, _ *control.Log, _ Policy) string {
		if value == "true" {
			return reason
		}
		return ""
	}
}

func refuseCompactedSize(value string, _ *control.Log, p Policy) string {
	if n := parse(value); p.Compact && p.Delete && n >= 0 && n < math.MaxInt64 {
		return "a compacted topic cannot drop keys by size: use -1, and limit it with " + retentionMillis
	}
	return ""
}

func (t *Table) refuseBatchSize(value string, _ *control.Log, _ Policy) string {
	if parse(value) > int64(t.broker.MaxBatch) {
		return fmt.Sprintf("the broker accepts batches of at most %d bytes (limits.batch)", t.broker.MaxBatch)
	}
	return ""
}

// ackedCopies returns the least number of replicas that hold a record when it is acknowledged.
func ackedCopies(l *control.Log) int {
	if l.Ack != control.AckQuorum {
		return 1
	}
	return l.Replicas/2 + 1
}

func (t *Table) refuseInSync(value string, l *control.Log, _ Policy) string {
	most := ackedCopies(l)
	if t.broker.Dev && l.Replicas < control.DefaultReplicas {
		// Developer mode lowers the usual replication factor, so it accepts the minimum that goes with it.
		most = control.DefaultReplicas/2 + 1
	}
	if parse(value) > int64(most) {
		return fmt.Sprintf("a record is acknowledged once %d of the topic's %d replicas hold it: lower the value, or use more replicas",
			ackedCopies(l), l.Replicas)
	}
	return ""
}

func defaultFlushMessages(l *control.Log) string {
	if l.Fsync == control.FsyncAlways {
		return "1"
	}
	return maxLong
}

func defaultFlushMillis(l *control.Log) string {
	if l.Fsync == control.FsyncNever {
		return maxLong
	}
	return format(l.FsyncInterval.Milliseconds())
}

// refuseFlush refuses a value that asks for more flushes than the log makes.
func refuseFlush(actual func(*control.Log) string) func(string, *control.Log, Policy) string {
	return func(value string, l *control.Log, _ Policy) string {
		if parse(value) < parse(actual(l)) {
			return fmt.Sprintf("the log flushes less often, because its fsync setting is %q: change that first", l.Fsync)
		}
		return ""
	}
}
