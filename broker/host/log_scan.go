// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"errors"
	"time"

	"margay.dev/broker/internal/logread"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// scanSlice is how long one request advances a scan before its client must ask again.
const scanSlice = time.Second

// logScan visits each committed batch of a shard once. It has no goroutine: the requests that need
// its result take turns to advance it.
type logScan struct {
	turn chan struct{} // full while a request owns next and the scan's result
	next uint64        // sequence of the first batch not visited
}

func newLogScan() logScan { return logScan{turn: make(chan struct{}, 1)} }

// ErrScanning is the cause of a [code.Opening] error while a shard reads its log for a request.
var ErrScanning = errors.New("the shard is still reading its keys")

func errScanning() *code.Error {
	return code.New(code.Opening, "%w", ErrScanning).Retry(20 * time.Millisecond)
}

// acquire waits for the turn. After a nil result the caller must call release.
func (c *logScan) acquire(ctx context.Context) *code.Error {
	patience := time.NewTimer(scanSlice)
	defer patience.Stop()
	select {
	case c.turn <- struct{}{}:
		return nil
	case <-patience.C:
		return errScanning()
	case <-ctx.Done():
		return code.From(ctx.Err())
	}
}

func (c *logScan) release() { <-c.turn }

// advance visits the batches up to the view's high-water mark, except those that have been deleted.
// If that takes longer than scanSlice, the error is [code.Opening].
func (c *logScan) advance(log *shardLog, v *shard.View, visit func(batch.Batch) error) *code.Error {
	began := log.clock()
	it := logread.New(logread.Source{Read: log.readChunk}, max(c.next, v.Start.Sequence), v.Mark)
	defer func() { c.next = it.Sequence() }()
	for !it.Done() {
		if log.clock().Sub(began) > scanSlice {
			return errScanning()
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
	switch err := it.Err(); {
	case errors.Is(err, storage.ErrDropped), errors.Is(err, logread.ErrNoBatch), errors.Is(err, errClosing):
		return errScanning() // the next request has a newer view, or another shard
	case err != nil:
		return ReadError(log.check(err))
	}
	return nil
}
