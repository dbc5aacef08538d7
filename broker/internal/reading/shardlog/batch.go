// SPDX-License-Identifier: Apache-2.0

package shardlog

import (
	"errors"

	"margay.dev/storage"
	"margay.dev/wire/batch"
)

// ReadOne is the initial read size for a single batch. A larger batch needs a second read.
const ReadOne = 4 << 10

// Batch returns the batch at seq, which must be committed. The result may alias buf and must not be
// modified. If the batch was deleted, the error is [storage.ErrDropped].
func (l *Log) Batch(buf []byte, seq uint64) (batch.Batch, error) {
	if b := l.Hot.Get(l.Opening, seq); b != nil {
		return b, nil
	}
	if l.Load() == nil {
		return nil, storage.ErrDropped
	}
	b, err := l.Read(buf, seq, seq+1, ReadOne)
	if err != nil {
		return nil, Dropped(l.Check(err))
	}
	if len(b) == 0 {
		return nil, storage.ErrDropped // a memory log was reopened
	}
	l.Hot.Offer(l.Opening, seq, b)
	return b, nil
}

// Dropped makes a gap left by a repair match [storage.ErrDropped] too.
func Dropped(err error) error {
	if gap, ok := errors.AsType[*storage.GapError](err); ok {
		return errors.Join(storage.ErrDropped, gap)
	}
	return err
}
