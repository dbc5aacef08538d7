// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// ShardPublish converts a publish frame, whose checked batch is b, to a shard's request. It calls
// wall only if the frame has a timeout.
func ShardPublish(f *wire.Publish, b batch.Batch, wall func() time.Time) shard.Publish {
	p := shard.Publish{Batch: b, Previous: f.Previous, Passable: f.Passable, Attempt: f.Attempt, Level: shard.AckLevel(f.Ack)}
	p.External, p.Doubt, p.Probe = f.External.IsSet(), time.Duration(f.External.DoubtMs)*time.Millisecond, f.Probe
	p.FenceCopies = p.External && (f.Previous == wire.FenceCopies || f.Previous == wire.SlowOriginalFenceCopies)
	p.SlowOriginal = p.External && (f.Previous == wire.SlowOriginal || f.Previous == wire.SlowOriginalFenceCopies)
	for _, x := range f.Conditions {
		p.Conditions = append(p.Conditions, shard.Condition{Record: int(x.Record), Version: x.Version, Generation: x.Generation})
	}
	for _, x := range f.Derives {
		p.Derives = append(p.Derives, shard.Derive{Record: int(x.Record), Op: shard.Op(x.Op)})
	}
	if f.TimeoutMs > 0 {
		p.Deadline = wall().Add(time.Duration(f.TimeoutMs) * time.Millisecond).UnixMicro()
	}
	return p
}

// Published converts a shard's acknowledgement to the response frame.
func Published(ack shard.Ack) wire.Published {
	f := wire.Published{
		BaseOffset: ack.BaseOffset, Generation: ack.Generation, AppendTime: ack.AppendTime, Count: ack.Count, Replicas: ack.Replicas,
		Sums: ack.Sums,
	}
	if ack.Flushed {
		f.Reached |= wire.ReachedFlushed
	}
	if ack.Committed {
		f.Reached |= wire.ReachedCommitted
	}
	if ack.Duplicate {
		f.Reached |= wire.ReachedDuplicate
	}
	return f
}
