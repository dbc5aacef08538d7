// SPDX-License-Identifier: Apache-2.0

package shardlog

import (
	"context"
	"errors"
	"time"

	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/internal/reading/logread"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// scanSlice is how long one request advances a scan before its client must ask again.
const scanSlice = time.Second

// Scan visits each committed batch of a shard once. It has no goroutine: the requests that need its
// result advance it, one at a time. Its lock guards the scan's position and the caller's result.
type Scan struct {
	lock chan struct{} // full while a request holds the lock
	Next uint64        // sequence of the first batch not visited
}

// NewScan returns a scan that begins at the start of the log.
func NewScan() Scan { return Scan{lock: make(chan struct{}, 1)} }

// ErrScanning is the cause of a [code.Opening] error while a shard reads its log for a request.
var ErrScanning = errors.New("the shard is still reading its keys")

// Scanning returns the error that has a client ask again while a scan is incomplete.
func Scanning() *code.Error {
	return code.New(code.Opening, "%w", ErrScanning).Retry(20 * time.Millisecond)
}

// Acquire waits for the lock, for at most scanSlice. After a nil result the caller must call
// [Scan.Release].
func (c *Scan) Acquire(ctx context.Context) *code.Error {
	select {
	case c.lock <- struct{}{}:
		return nil
	case <-time.After(scanSlice):
		return Scanning()
	case <-ctx.Done():
		return code.From(ctx.Err())
	}
}

// Lock waits for the lock without a limit. A request holds it for at most one slice.
func (c *Scan) Lock() { c.lock <- struct{}{} }

// Release releases the lock.
func (c *Scan) Release() { <-c.lock }

// Advance visits the batches up to the view's high-water mark, except those that have been deleted.
// If that takes longer than scanSlice, the error is [code.Opening].
func (c *Scan) Advance(log *Log, v *shard.View, visit func(batch.Batch) error) *code.Error {
	began := log.Clock()
	job := log.Job(historypool.Upkeep).Exempt() // most requests add only the latest batches
	defer job.End()
	slice, cancel := context.WithTimeout(context.Background(), scanSlice)
	defer cancel()
	read := func(seq, until uint64) ([]byte, error) { return log.Reader(job).Read(slice, seq, until, chunkBytes) }
	it := logread.New(logread.Source{Read: read, Job: job}, max(c.Next, v.Start.Sequence), v.Mark)
	defer func() { c.Next = it.Sequence() }()
	for !it.Done() {
		if log.Clock().Sub(began) > scanSlice {
			return Scanning()
		}
		if !it.Fill() {
			break
		}
		for b := range it.Chunk() {
			if err := visit(b); err != nil {
				return code.New(code.Quarantined, "the log is damaged: %w", err)
			}
		}
	}
	err := it.Err()
	switch {
	case errors.Is(err, code.Unavailable) && slice.Err() != nil: // a download continues, and the lock is free meanwhile
		return Scanning()
	case errors.Is(err, storage.ErrDropped), errors.Is(err, logread.ErrNoBatch), errors.Is(err, ErrClosing):
		return Scanning() // the next request has a newer view, or another shard
	case err != nil:
		return ReadError(err)
	}
	return nil
}
