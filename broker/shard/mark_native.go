// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// markNative keeps a topic's retention from deleting native records that have no TTL. If any record of
// b looks like one of Kafka's, it returns a copy in which those have [batch.DelayNative], and otherwise
// nil. It does so without a retention or a delete policy too, because they may be set later.
func (c Cleanup) markNative(b batch.Batch) (batch.Batch, *code.Error) {
	c.DeletePolicy = true
	if !c.KafkaTopic || !c.coversAny(b) {
		return nil, nil
	}
	marked, err := c.withNativeMarks(b)
	if err == nil && marked.Size() > batch.MaxBatch-batch.MaxOrigin {
		err = batch.ErrTooLarge // compaction could not relocate it
	}
	if err != nil {
		return nil, code.New(code.BadRequest, "exempt records without a TTL from the topic's retention: %w", err)
	}
	return marked, nil
}

// markPublish applies markNative to a native publish.
func (c Cleanup) markPublish(p *Publish) *code.Error {
	if p.FromKafka {
		return nil
	}
	marked, err := c.markNative(p.Batch)
	if marked != nil {
		p.Batch, p.Derived = marked, true
	}
	return err
}

func (c Cleanup) coversAny(b batch.Batch) bool {
	var m batch.Meta
	for metas := b.Metas(); ; {
		if ok, _ := metas.Next(&m); !ok { // the batch was validated on arrival
			return false
		}
		if c.covers(&m) {
			return true
		}
	}
}

func (c Cleanup) withNativeMarks(b batch.Batch) (batch.Batch, error) {
	const all = batch.MaxBatch // the broker's limits were checked on arrival
	build := batch.NewBuilder(batch.Limits{Key: all, Headers: all, HeaderBytes: all, Records: all})
	settlement, settles, err := b.Settlement()
	if settles {
		err = build.SetSettlement(settlement)
	}
	if err != nil {
		return nil, err
	}
	for records := b.Records(); ; {
		var r batch.Record
		ok, err := records.Next(&r)
		if err != nil {
			return nil, err
		}
		if !ok {
			break
		}
		if m := r.Meta(); c.covers(&m) {
			r.Delay = batch.DelayNative
		}
		if err := build.Add(r); err != nil {
			return nil, err
		}
	}
	compression := batch.None
	if b.Compressed() {
		compression = batch.Zstd
	}
	return build.Build(b.ProducerID(), b.ProducerSequence(), compression)
}
