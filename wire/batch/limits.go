// SPDX-License-Identifier: Apache-2.0

package batch

import (
	"math"
	"time"
)

// Default limits, sent to every client in the hello. MaxBatch is also an absolute bound: no stored
// batch is larger, under any configuration.
const (
	MaxBatch       = 8 << 20  // whole batch as it would be without compression
	MaxRecord      = 8 << 20  // key, headers and value of one record; in effect a little less, see MaxBatch
	MaxKey         = 4 << 10  // bytes of a key
	MaxHeaders     = 64       // headers of a record
	MaxHeaderBytes = 16 << 10 // headers of a record as encoded
	MaxRecords     = 10_000   // records of a batch
	MaxDedupID     = 128      // bytes of a dedup id; not configurable
)

// MaxSchedule bounds delay and time to live (some 285 years), so that no deadline overflows.
const MaxSchedule = (1 << 53) * time.Microsecond

const (
	maxDecodeCount = 1 << 20 // records or entries a decoder accepts, whatever the limits were at write time
	maxScheduleUs  = uint64(MaxSchedule / time.Microsecond)
)

// Limits bound what a producer may send. A zero field takes its default. No field may exceed
// [MaxBatch], or 1<<20 for Records, because decoders would never accept such a batch.
type Limits struct {
	Batch       int
	Record      int
	Key         int
	Headers     int
	HeaderBytes int
	Records     int
}

// Effective fills in the defaults.
func (l Limits) Effective() Limits {
	return Limits{
		Batch:       bound(l.Batch, MaxBatch, MaxBatch),
		Record:      bound(l.Record, MaxRecord, MaxBatch),
		Key:         bound(l.Key, MaxKey, MaxBatch),
		Headers:     bound(l.Headers, MaxHeaders, MaxBatch),
		HeaderBytes: bound(l.HeaderBytes, MaxHeaderBytes, MaxBatch),
		Records:     bound(l.Records, MaxRecords, maxDecodeCount),
	}
}

// Widened returns the effective limits, with keys and headers as large as their record may be. All
// readers accept such records. The number of headers keeps a bound, because a decoded header
// takes twenty times the memory of an empty encoded one.
func (l Limits) Widened() Limits {
	l = l.Effective()
	l.Key, l.HeaderBytes, l.Headers = l.Record, l.Record, math.MaxUint16
	return l
}

func bound(v, def, most int) int {
	if v <= 0 {
		return def
	}
	return min(v, most)
}
