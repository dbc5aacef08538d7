// SPDX-License-Identifier: Apache-2.0

package tierread

import (
	"time"

	"margay.dev/wire/batch"
)

// appendTimeRetry is how long an append time stays an estimate after its download has failed.
const appendTimeRetry = 10 * time.Minute

// appendTime is what is known of when a record was appended.
type appendTime struct {
	micros   int64
	fetching bool
	retryAt  time.Time // zero unless the download has failed
}

// AppendTime returns when the record at one of a row's offsets was appended (us). It never waits, and
// downloads the record only once, because every scrape of the metrics asks. Until that has succeeded, the
// result is the row's first time. fetching reports that the download is in flight.
func (a *Archive) AppendTime(row batch.TierRow, offset uint64) (micros int64, fetching bool) {
	c := a.Cache
	known, ok := a.appendTimes.Get(offset)
	if ok && (known.retryAt.IsZero() || c.cfg.Clock().Before(known.retryAt)) {
		return known.micros, known.fetching
	}
	read := func() (int64, error) { return a.readAppendTime(row, offset) }
	if exact, err := read(); err == nil {
		a.appendTimes.Put(offset, appendTime{micros: exact})
		return exact, false
	}
	if c.cfg.Inline {
		return row.FirstAppendTime, false
	}
	a.appendTimes.Put(offset, appendTime{micros: row.FirstAppendTime, fetching: true})
	c.background(func() {
		result := appendTime{micros: row.FirstAppendTime, retryAt: c.cfg.Clock().Add(appendTimeRetry)}
		if exact, err := Await(c.closing, nil, read); err == nil {
			result = appendTime{micros: exact}
		}
		a.appendTimes.Put(offset, result)
	})
	return row.FirstAppendTime, true
}

func (a *Archive) readAppendTime(row batch.TierRow, offset uint64) (int64, error) {
	b, err := a.batchAt(row, offset)
	if err != nil {
		return 0, err
	}
	return b.AppendTime(), nil
}
