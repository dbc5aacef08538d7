// SPDX-License-Identifier: Apache-2.0

package tierwrite

import (
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"time"

	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
)

// This file checks an object just before its segment leaves the disks (T1).

const (
	// checkLife is how long a passed check permits the deletion. The loop uses it at once unless it stalls.
	checkLife = 5 * time.Second
	// checkRange is the size of one read of an object.
	checkRange = 4 << 20
)

// checks is the progress of a shard's checks. [Shard.mu] guards it.
type checks struct {
	retry
	requested batch.TierRow // zero if no file waits for a check
	passed    batch.TierRow // zero once the loop has taken it
	passedAt  time.Time
}

// RequestCheck sets the row whose object is to be checked, which is zero if there is none. Only the loop
// may call it.
func (s *Shard) RequestCheck(row batch.TierRow) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if row != s.check.requested {
		s.check.requested = row
		s.check.retry = retry{} // the failure was another object's
	}
}

// TakeChecked returns the row whose object has just passed its check, or the zero row. It returns each
// result once. Only the loop may call it.
func (s *Shard) TakeChecked() batch.TierRow {
	if s.ctx == nil { // the rounds of a shard that is not tiered take no lock
		return batch.TierRow{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	row := s.check.passed
	s.check.passed = batch.TierRow{}
	if row.Valid() && s.Log.Clock().Sub(s.check.passedAt) > checkLife {
		return batch.TierRow{}
	}
	return row
}

// beginCheck returns the row to check now, if there is one, and then counts its task as in flight.
func (s *Shard) beginCheck(now time.Time) (row batch.TierRow, due bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := &s.check
	if s.busy || !c.requested.Valid() || c.passed.Valid() || !c.due(now) {
		return row, false
	}
	if s.heal.faulty[c.requested] && s.heal.due(now) { // slow checks and sweeps could otherwise starve its upload
		return row, false
	}
	s.busy = true
	return c.requested, true
}

func (s *Shard) runCheck(row batch.TierRow) {
	w := s.Writer
	err := w.checks.run(s.ctx, func() error { return w.checkObject(s.ctx, s.nameOf(row), row.Size()) })
	now := s.Log.Clock()
	s.mu.Lock()
	if err == nil {
		s.check.passed, s.check.passedAt = row, now
	}
	if needsUpload(err) {
		s.heal.add(row)
		s.sweepSoon = true // other objects may have been lost with it
	}
	s.mu.Unlock()
	if err != nil {
		err = fmt.Errorf("check the object of the segment at sequence %d: %w", row.FromSequence, err)
	}
	s.end(&s.check.retry, err)
}

func (s *Shard) nameOf(row batch.TierRow) tier.Name { return tier.NameOf(s.ID, s.Log.Shard, row) }

// needsUpload reports whether another upload ends the error of a check.
func needsUpload(err error) bool {
	return errors.Is(err, tier.ErrNotFound) || errors.Is(err, tier.ErrDamaged) || errors.Is(err, tier.ErrArchived)
}

// checkObject returns nil only if a store that this cluster owns has an object intact.
func (w *Writer) checkObject(ctx context.Context, name tier.Name, size int64) error {
	// Another owner deletes by its own retention, so its objects are no substitute for the files.
	if err := w.checkOwner(ctx); err != nil {
		return err
	}
	if err := w.verify(ctx, name.String(), size); err != nil {
		return err
	}
	return w.checkContents(ctx, name, size)
}

func (w *Writer) verify(ctx context.Context, name string, size int64) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return tier.Verify(ctx, w.store, tier.Object{Name: name, Size: size})
}

// checkContents compares an object with the checksum in its name. It reads the whole object, unless the
// store has the same checksum.
func (w *Writer) checkContents(ctx context.Context, name tier.Name, size int64) error {
	if store, ok := w.store.(tier.Checksummer); ok {
		call, cancel := context.WithTimeout(ctx, callTimeout)
		sum, err := store.Checksum(call, name.String())
		cancel()
		if err != nil || tier.HashOf(sum) == name.Hash {
			return err
		}
	}
	hash := md5.New()
	for at := int64(0); at < size; at += checkRange {
		call, cancel := context.WithTimeout(ctx, callTimeout)
		data, err := tier.GetExact(call, w.store, name.String(), at, min(size-at, checkRange))
		cancel()
		if err != nil {
			return err
		}
		hash.Write(data)
	}
	if tier.HashOf(tier.MD5(hash.Sum(nil))) != name.Hash {
		return fmt.Errorf("read %s from %s: %w", name, w.store, tier.ErrDamaged)
	}
	return nil
}
