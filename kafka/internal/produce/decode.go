// SPDX-License-Identifier: Apache-2.0

package produce

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/importapi"
	"margay.dev/kafka/internal/cursor"
)

const (
	// MaxEntries limits the topics and partitions of one request.
	MaxEntries = 16_384
	// EntryBytes is the memory for each topic and partition of a request, apart from its records.
	EntryBytes = 512
)

// Decode replaces kmsg's decoder, which would allocate gigabytes for the empty topics that fit
// into a request of this size. It returns the number of topics and partitions, and false if the request
// is malformed or has too many. Of the tagged fields, it keeps only an importer's.
func Decode(r *kmsg.ProduceRequest, body []byte) (entries int, ok bool) {
	in := cursor.Cursor{Rest: body, Flexible: r.IsFlexible()}
	if r.Version >= 3 {
		in.Text() // the transactional id; a batch's producer id names its transaction
	}
	r.Acks, r.TimeoutMillis = in.Int16(), in.Int32()
	more := func(left int64) bool {
		if left > 0 {
			entries++
		}
		return left > 0 && !in.Bad && entries <= MaxEntries
	}
	for topics := in.Length(); more(topics); topics-- {
		name := in.Text()
		t := kmsg.ProduceRequestTopic{Topic: string(name[:min(len(name), 256)])} // longer than any valid name
		for parts := in.Length(); more(parts); parts-- {
			part := kmsg.ProduceRequestTopicPartition{Partition: in.Int32(), Records: in.Bytes(in.Length())}
			if tag := in.FindTag(importapi.TagKey); tag != nil {
				part.UnknownTags.Set(importapi.TagKey, tag)
			}
			t.Partitions = append(t.Partitions, part)
		}
		in.SkipTags()
		r.Topics = append(r.Topics, t)
	}
	in.SkipTags()
	return entries, !in.Bad && entries <= MaxEntries
}
