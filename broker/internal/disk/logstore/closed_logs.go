// SPDX-License-Identifier: Apache-2.0

package logstore

import (
	"errors"
	"fmt"
	"path"

	"margay.dev/broker/internal/reading/logread"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// This file reads logs that no replica has open.

// StoredEnd opens a closed copy and returns its end, which is zero if there is none.
func (st *Store) StoredEnd(ref control.ShardRef, l *control.Log) (brokerapi.Position, error) {
	d, _, err := st.Open(st.Options(ref, l), storage.Replayer{})
	if d == nil {
		return brokerapi.Position{}, err
	}
	defer st.Descriptors.Release()
	state := d.State()
	return brokerapi.Position{Generation: state.Generation, Length: state.Length}, d.Close()
}

// CopyTail copies a closed shard's batches from a sequence on to lost/. It returns a description of the
// entry, or "" if there are no such batches.
func (st *Store) CopyTail(ref control.ShardRef, l *control.Log, from uint64) (kept string, err error) {
	d, _, err := st.Open(st.Options(ref, l), storage.Replayer{})
	if d == nil {
		return "", err
	}
	defer st.Descriptors.Release()
	defer func() { err = errors.Join(err, d.Close()) }()
	state := d.State()
	from = max(from, state.StartSequence)
	if from >= state.Length {
		return "", nil
	}
	first, err := FirstChange(d, from)
	if first == nil {
		return "", err
	}
	entry, err := st.Dir.KeepTail(d, from)
	return fmt.Sprintf("the records from offset %d on are kept in %s/%s", *first, storage.LostName, path.Base(entry)), err
}

// FirstChange returns the base offset of the first batch from a sequence onwards that a client may
// have requested. It returns nil if there are only checkpoints and openings.
func FirstChange(log storage.Log, from uint64) (offset *uint64, err error) {
	errFound := errors.New("found")
	err = storage.Walk(log, from, log.State().Length, func(_ uint64, run []byte) error {
		for b := range logread.Batches(run) {
			if !b.IsCheckpoint() && !isOpening(b) {
				offset = new(b.BaseOffset())
				return errFound
			}
		}
		return nil
	})
	if offset != nil {
		err = nil
	}
	return offset, err
}

func isOpening(b batch.Batch) bool {
	entries, err := b.Entries()
	if err != nil || len(entries) == 0 {
		return false
	}
	_, ok := entries[0].(batch.Opening) // only the shard's fork can follow it
	return ok
}
