// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"errors"
	"fmt"
	"time"

	"margay.dev/storage"
	"margay.dev/storage/keyindex"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// journalKeepsRemoved is how long the journal may keep the records of a deleted log, or of a copy that has moved
// away. The delay lets many removals share one erasure.
const journalKeepsRemoved = time.Minute

var (
	errCopyClosed = errors.New("its copy is not open: it is starting, damaged, or about to be deleted after a move")
	errCopyBehind = errors.New("its copy is behind the leader's")
	errCopyFull   = errors.New("its disk is full, so its copy cannot take the relocated records: free some space")
	errCopyOld    = errors.New("its copy has yet to delete the compacted segments")
)

// Erase finishes a requested compaction on this broker. It checks that its copies of the log have deleted the
// compacted segments, and then removes those records from the other files. It deletes no segment itself.
func (h *Host) Erase(ctx context.Context, request *wire.Erase) (*wire.Erased, error) {
	if request.Broker != h.cfg.Node { // another broker's word would pass for that of the named one
		return nil, code.New(code.BadRequest, "erase: the request is for broker %.100q, but its address leads to %q", request.Broker, h.cfg.Node)
	}
	open := map[uint32]storage.Log{}
	for _, c := range h.Copies() {
		if c.Ref.Log == request.Log {
			open[c.Ref.Shard] = c.Log
		}
	}
	var shards []uint32
	for _, x := range request.Extents {
		if err := h.eraseShard(request.Log, x, open[x.Shard]); err != nil {
			return h.notErased(fmt.Errorf("shard %d: %w", x.Shard, err)), nil
		}
		shards = append(shards, x.Shard)
	}
	// Last, so that no old batch can enter it afterwards. It may also have those of a copy that has moved away.
	if err := h.store.EraseJournal(ctx); err != nil {
		return h.notErased(err), nil
	}
	lost, err := h.cfg.Dir.HasLost(request.Log, shards)
	if err != nil {
		return h.notErased(err), nil
	}
	return &wire.Erased{Lost: lost}, nil
}

func (h *Host) notErased(cause error) *wire.Erased {
	text := h.store.FaultText(cause)
	return &wire.Erased{Pending: text[:min(len(text), wire.MaxCompactionReason)]}
}

// eraseShard returns why the broker may still have a shard's garbage. log is nil unless it has the shard open.
func (h *Host) eraseShard(id batch.LogID, x wire.CopyExtent, log storage.Log) error {
	if log == nil {
		has, err := h.cfg.Dir.HasShardFiles(id, x.Shard)
		if err == nil && has && x.Length > 0 {
			return errCopyClosed
		}
		return err
	}
	state := log.State()
	switch {
	case state.Length < x.Length && h.store.Space.Full():
		return errCopyFull
	case state.Length < x.Length, state.Generation < x.Generation: // it may have a tail that the leader has replaced
		return errCopyBehind
	case state.StartSequence < x.Start:
		return errCopyOld
	}
	if disk, ok := log.(*storage.Disk); ok && !disk.Dropped(x.Start) {
		return errCopyOld
	}
	return keyindex.DropStale(h.cfg.Dir.FS(), h.cfg.Dir.ShardDir(id, x.Shard), state.StartSequence)
}
