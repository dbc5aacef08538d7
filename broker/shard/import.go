// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Import makes a [Publish] keep the offsets that its records have in another log. The batch has no producer.
// If it is a control batch, it is not stored, and the shard only skips.
//
// The log's end is the importer's only checkpoint, which these rules protect:
//
//   - An import names the end that it expects. So neither a retry nor a second importer stores a record twice.
//   - While [Config.Importing] is set, nothing else takes an offset. Other writers are refused, expiry waits,
//     and a cache cannot be trimmed.
//   - A repair moves the end past records that were never copied, so it stops the import.
type Import struct {
	End   uint64 // the log's next offset, including pending batches
	First uint64 // offset of the first record; at least End
}

// importRetry is the pause that is suggested to the writers that wait for an import to end.
const importRetry = time.Second

// checkWriter refuses a writer other than the importer.
func (cfg *Config) checkWriter() *code.Error {
	if !cfg.Importing {
		return nil
	}
	return code.New(code.Unavailable, "the log is being imported, and refuses other writers until `margay kafka-import finish`").Retry(importRetry)
}

// importBatch is [Core.publish] for an [Import].
func (c *Core) importBatch(now int64, p *Publish, eff *Effects) {
	if err := c.admit(p); err != nil {
		eff.Answers = append(eff.Answers, Answer{To: p.To, Err: err})
		return
	}
	if err := c.checkImport(now, p); err != nil {
		// The importer continues at the end that a conflict names, so a rollback must not take that back.
		c.replies.respondAfterPending(Answer{To: p.To, Err: err}, eff)
		return
	}
	if p.Import.First > c.log.nextOffset {
		c.log.beginControl(now, 0, eff)
		c.log.skipTo(now, p.Import.First, eff)
	}
	if p.Batch.HasOffsets() {
		c.appendRecords(now, p, accepted{}, eff)
		return
	}
	ack := Ack{BaseOffset: p.Import.First, Generation: c.cfg.Generation, AppendTime: c.log.lastAppend, Committed: true}
	c.replies.respondAfterPending(Answer{To: p.To, Ack: ack}, eff)
}

// checkImport returns why an import must append nothing, or nil.
func (c *Core) checkImport(now int64, p *Publish) *code.Error {
	// A batch for a later end is no retry, so its refusal needs no end. An importer's probe is such a batch.
	probes := p.Import.End > c.log.nextOffset && p.Batch.HasOffsets()
	switch {
	case !c.cfg.Importing:
		return code.New(code.Unsupported, "import records: the log is not being imported")
	case c.log.repairs.To != 0:
		// The detail distinguishes this from the case above.
		return code.New(code.Unsupported, "import records: a repair has deleted or reserved offsets of the shard: delete the log, and import it again").
			With(code.DetailLatest, c.log.nextOffset)
	case probes && c.log.full:
		return errImportFull()
	case probes && c.keys.exceededBy(now, p.Batch):
		return c.keys.admit(now, p.Batch)
	case p.Import.End != c.log.nextOffset:
		return code.New(code.Conflict, "import records: the shard ends at offset %d, not at %d", c.log.nextOffset, p.Import.End).
			With(code.DetailLatest, c.log.nextOffset)
	case c.log.readOnly != nil:
		return c.log.readOnly
	case !p.Batch.HasOffsets():
		return nil
	case c.log.full:
		return errImportFull()
	}
	if err := c.queue.checkUnmatched(p.Batch); err != nil {
		return err
	}
	return c.keys.admit(now, p.Batch)
}

// exceededBy reports whether a batch has more new keys than the shard may hold.
func (k *keys) exceededBy(now int64, b batch.Batch) bool {
	refusal := k.admit(now, b)
	return refusal != nil && refusal.Code == code.TooMany
}

func errImportFull() *code.Error {
	return code.New(code.StorageFull, "storage is full: free space to resume the import")
}
