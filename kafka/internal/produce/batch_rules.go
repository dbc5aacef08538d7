// SPDX-License-Identifier: Apache-2.0

package produce

import (
	"cmp"
	"math"

	"margay.dev/kafka/internal/codec"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/records"
	"margay.dev/kafka/internal/topicconfig"
	"margay.dev/wire"
)

// checkSize enforces the topic's max.message.bytes.
func (p *publish) checkSize() *errcode.Error {
	if most := topicconfig.ProduceRulesOf(p.topic.Log).MaxBytes; int64(len(p.records)) > most {
		return errcode.New(errcode.MessageTooLarge, "the batch has %d bytes, and the topic's max.message.bytes is %d", len(p.records), most)
	}
	return nil
}

// compresses reports whether the topic's compression.type names a codec.
func (p *publish) compresses() bool {
	return topicconfig.CompressionOf(p.topic.Log).Codec != codec.None
}

// applyTimestampRules adds the topic's rules for timestamps to the target.
func (p *publish) applyTimestampRules(to *records.Target) {
	// A resend keeps the time of the first attempt, which may be the one that is stored.
	p.stamp = cmp.Or(p.stamp, to.Now/1000)
	to.Now, to.Timestamps.Replace = p.stamp*1000, p.topic.AppendTimestamps
	if rules := topicconfig.ProduceRulesOf(p.topic.Log); min(rules.MaxBefore, rules.MaxAfter) < math.MaxInt64 {
		to.Timestamps.Limited, to.Timestamps.MaxBefore, to.Timestamps.MaxAfter = true, rules.MaxBefore, rules.MaxAfter
	}
}

// logAppendTime returns the time in the response for a stored batch, or -1 if the topic keeps its
// producers' timestamps.
func (p *publish) logAppendTime() int64 {
	switch {
	case !p.topic.AppendTimestamps:
		return -1
	case p.stored.Reached.Has(wire.ReachedDuplicate) && p.chain.idempotent && p.stored.AppendTime > 0:
		// An earlier request stored the batch. The shard knows the time of its append, which followed
		// its timestamp at once.
		return min(p.stamp, p.stored.AppendTime/1000)
	}
	return p.stamp
}
