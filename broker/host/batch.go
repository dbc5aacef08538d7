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
func (s *Shard) Batch(buf []byte, seq uint64) (batch.Batch, error) {
	if b := s.host.hot.Get(s.opening, seq); b != nil {
		return b, nil
	}
	l := s.log.Load()
	if l == nil {
		return nil, storage.ErrDropped
	}
	b, err := l.ReadTo(buf, seq, seq+1, readOne)
	if err != nil {
		return nil, dropped(s.checkRead(err))
	}
	if len(b) == 0 {
		return nil, storage.ErrDropped // a memory log was reopened
	}
	s.host.hot.Offer(s.opening, seq, b)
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
