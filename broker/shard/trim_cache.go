// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// TrimKeys is one step of deleting a cache's records below an offset, as Kafka's DeleteRecords does:
//
//  1. The caller walks the key index, and submits the keys whose values are below the offset, a page at
//     a time. The core appends silent expiries for them, so that watchers and the index drop the keys.
//  2. With the last page, the core stores the offset in the horizon, which hides the records from
//     replays, and raises the start's offset to it.
//  3. [compactor.finishTrim] and compaction free the space.
//
// The offset must be committed before the walk begins. No write can then give a key a value below it.
// If the trim fails halfway, some keys are deleted, and repeating it does the rest.
type TrimKeys struct {
	Offset uint64 // first record to keep
	Keys   [][]byte
	Last   bool // all other pages have succeeded
	To     any  // gets the response at commit
}

func (*TrimKeys) shardEvent() {}

func (c *compactor) trimKeys(now int64, ev *TrimKeys, eff *Effects) {
	if err := c.checkTrimKeys(ev); err != nil {
		eff.Answers = append(eff.Answers, Answer{To: ev.To, Err: err})
		return
	}
	var gone [][]byte
	for _, key := range ev.Keys {
		// This decides in append order, or it could delete a value that was written after the walk.
		if n, known := c.keys.newest(key); known && !n.gone && n.Offset < ev.Offset {
			gone = append(gone, key)
		}
	}
	c.keys.appendExpired(now, gone, c.log.at(now), batch.OriginKafka, eff)
	if h := c.log.pendingHorizon(); ev.Last && ev.Offset > h.trimmed {
		// The start keeps its sequence, because a compaction or an expiry scan may be reading from there.
		to := c.log.pendingStart()
		to.Offset = max(to.Offset, ev.Offset)
		h = h.raise(ev.Offset, to)
		h.trimmed = ev.Offset
		c.moveStartAndHorizon(now, to, ByTrim, h, eff)
	}
	c.replies.respondAfterPending(Answer{To: ev.To}, eff)
}

func (c *compactor) checkTrimKeys(ev *TrimKeys) *code.Error {
	switch {
	case c.log.refusal() != nil:
		return c.log.refusal()
	case !c.cfg.KeepNewest:
		return code.New(code.BadRequest, "trim keys: the log is not a cache")
	case c.cfg.Importing: // tombstones take offsets
		return code.New(code.Conflict, "trim a compacted topic: it is being imported: finish the import first")
	case ev.Offset > c.log.ceiling:
		return c.log.outOfRange(ev.Offset)
	case !c.keys.ready():
		return code.New(code.Opening, "the shard's key index is not ready").Retry(keysSoon)
	case c.keys.index.LenWithout(batch.ProcessorPrefix) < c.keys.index.Len(): // a later key has a higher offset
		return code.New(code.BadRequest, "trim a compacted topic: it has the reserved keys of a processor, which would repeat its "+
			"effects without them: delete the other keys instead")
	case c.queue.awaitsPlaces():
		return code.New(code.Opening, "the shard is still indexing records relocated by compaction").Retry(keysSoon)
	case c.log.full && len(ev.Keys) > 0: // tombstones are records
		return code.New(code.StorageFull, "trim a compacted topic: storage is full")
	}
	return nil
}
