// SPDX-License-Identifier: Apache-2.0

package tap

import (
	"fmt"
	"strings"

	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// maxDescribedKeys bounds the keys in the detail of a get.
const maxDescribedKeys = 3

// describe returns the [Event.Detail] of a request or a delivery.
func describe(f frame) string {
	var (
		publish  wire.Publish
		call     wire.Call
		get      wire.Get
		settle   wire.Settle
		commit   wire.Commit
		deliver  wire.Deliver
		slice    wire.DeliverSlice
		messages wire.Messages
		parts    []string
	)
	switch {
	case f.parse(&publish):
		return describeWrite(&publish)
	case f.parse(&call):
		return describeWrite(&call.Publish)
	case f.parse(&get):
		return fmt.Sprintf("keys %.40q", get.Keys[:min(len(get.Keys), maxDescribedKeys)])
	case f.parse(&deliver):
		return describeBatch(deliver.Batch)
	case f.parse(&slice):
		return describeSlices(slice.Slices)
	case f.parse(&messages):
		if messages.Slice {
			return describeSlices(messages.Batch)
		}
		return describeBatch(messages.Batch)
	case f.parse(&settle):
		for _, run := range settle.Runs {
			if acknowledges(run) {
				parts = append(parts, fmt.Sprintf("shard %d, %s", settle.Shard, DescribeOffsets(int64(run.Offset), int64(run.Count))))
			}
		}
	case f.parse(&commit):
		for _, c := range commit.Shards {
			parts = append(parts, fmt.Sprintf("shard %d, next offset %d", c.Shard, c.Offset))
		}
	}
	return strings.Join(parts, "; ")
}

// describeResult returns what a response adds to its request's [Event.Detail].
func describeResult(f frame) string {
	var published wire.Published
	if !f.parse(&published) {
		return ""
	}
	return ", stored at " + DescribeOffsets(int64(published.BaseOffset), int64(published.Count))
}

// DescribeOffsets returns a text such as "offset 4" or "offsets 4 to 6".
func DescribeOffsets(first, count int64) string {
	if count <= 1 {
		return fmt.Sprint("offset ", first)
	}
	return fmt.Sprintf("offsets %d to %d", first, first+count-1)
}

// DescribeRecords returns a text for a batch of count records, whose first has the given key and value.
func DescribeRecords(count int, key, value []byte) string {
	text := fmt.Sprintf("value %.60q", value)
	if len(key) > 0 {
		text = fmt.Sprintf("key %.40q, %s", key, text)
	}
	if count > 1 {
		text += fmt.Sprintf(" and %d more", count-1)
	}
	return text
}

// describeWrite requires a batch that has been checked.
func describeWrite(p *wire.Publish) string {
	var first batch.Record
	_, _ = p.Batch.Records().Next(&first) // the broker judges a malformed record
	return fmt.Sprintf("shard %d, %s", p.Shard, DescribeRecords(p.Batch.Count(), first.Key, first.Value))
}

func describeBatch(b batch.Batch) string {
	if len(b) < batch.HeaderSize || !b.HasOffsets() {
		return ""
	}
	return DescribeOffsets(int64(b.BaseOffset()), int64(b.Count()))
}

// describeSlices returns the range from the first record of the slices to the last.
func describeSlices(rest []byte) string {
	var first, end uint64
	for {
		slice, err := batch.CheckSlice(rest)
		if err != nil { // there is no further slice
			return DescribeOffsets(int64(first), int64(end-first))
		}
		rest = rest[slice.Size():]
		var meta batch.Meta
		for metas := slice.Metas(); ; end = metas.Offset() + 1 {
			if more, _ := metas.Next(&meta); !more {
				break
			}
			if end == 0 {
				first = metas.Offset()
			}
		}
	}
}
