// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"

	"margay.dev/storage"
	"margay.dev/wire/batch"
)

// readOne is the initial read size for a single batch. A larger batch needs a second read.
const readOne = 4 << 10

// Batch returns the batch at seq, which must be committed. The result may alias buf and must not be
// modified. If the batch was deleted, the error is [storage.ErrDropped].
func (s *Shard) Batch(buf []byte, seq uint64) (batch.Batch, error) { return s.log.batch(buf, seq) }

// batch implements [Shard.Batch].
func (l *shardLog) batch(buf []byte, seq uint64) (batch.Batch, error) {
	if b := l.hot.Get(l.opening, seq); b != nil {
		return b, nil
	}
	log := l.Load()
	if log == nil {
		return nil, storage.ErrDropped
	}
	b, err := log.ReadTo(buf, seq, seq+1, readOne)
	if err != nil {
		return nil, dropped(l.check(err))
	}
	if len(b) == 0 {
		return nil, storage.ErrDropped // a memory log was reopened
	}
	l.hot.Offer(l.opening, seq, b)
	return b, nil
}

// dropped makes a gap left by a repair match [storage.ErrDropped] too.
func dropped(err error) error {
	if gap, ok := errors.AsType[*storage.GapError](err); ok {
		return errors.Join(storage.ErrDropped, gap)
	}
	return err
}

// KeepsNewest reports whether the log is compacted by key, so that no key's current value is
// deleted.
func (s *Shard) KeepsNewest() bool { return s.cfg.KeepNewest }
