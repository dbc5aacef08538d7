// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/cursor"
	"margay.dev/kafka/internal/memory"
)

// minUncopied is the size from which a partition's records are worth a write of their own.
const minUncopied = 128 << 10

// ResponseSize estimates what [Fetcher.Encode] appends, if the response is a fetch's.
func (fr *Fetcher) ResponseSize() int {
	const perPartition = 64
	if fr.last == nil {
		return 0
	}
	size := perPartition * (len(fr.last.parts) + 16)
	for _, p := range fr.last.parts {
		if p.records.Size() < minUncopied {
			size += p.records.Size()
		}
	}
	return size
}

// Encode appends any response to buf, and returns the parts to send, of which the first begins buf. The
// large records of a fetch are not copied. They are parts of their own, which the fetcher owns until
// [Fetcher.Recycle].
//
// If a field is too long for the protocol, such as a string above 32,767 bytes, ok is false and nothing may be
// sent. A flexible request can hold such a name, which its response repeats.
func (fr *Fetcher) Encode(buf *[]byte, r kmsg.Response) (parts [][]byte, ok bool) {
	response, isFetch := r.(*kmsg.FetchResponse)
	if !isFetch || fr.last == nil {
		return encodeWhole(buf, r)
	}
	parts, ok = encodeInParts(buf, response)
	for _, p := range fr.last.parts {
		if p.records.Size() < minUncopied { // buf has a copy, and the write may take long
			p.records.Release()
		}
	}
	return parts, ok
}

// encodeWhole appends r to buf, which is then the only part.
func encodeWhole(buf *[]byte, r kmsg.Response) (parts [][]byte, ok bool) {
	if !appendResponse(buf, r) {
		return nil, false
	}
	return [][]byte{*buf}, true
}

// appendResponse leaves buf's length unchanged if kmsg refuses a field of r.
func appendResponse(buf *[]byte, r kmsg.Response) (ok bool) {
	encoded := r.AppendTo(*buf) // every response has a field, so nil always means a refusal
	if encoded == nil {
		return false
	}
	*buf = encoded
	return true
}

// Recycle frees the buffers of a response that has been sent.
func (fr *Fetcher) Recycle() {
	if fr.last != nil {
		for _, p := range fr.last.parts {
			p.records.Release()
		}
	}
}

// encodeInParts lets kmsg encode r without its large records, and then puts their lengths in. It removes
// those records from r.
func encodeInParts(buf *[]byte, r *kmsg.FetchResponse) (parts [][]byte, ok bool) {
	large, copied := detachLarge(r)
	if len(large) == 0 {
		return encodeWhole(buf, r)
	}
	outline := memory.GetBuffer(copied)
	defer memory.PutBuffer(outline)
	if !appendResponse(outline, r) {
		return nil, false
	}
	fields := recordFields(*outline, r)
	ends := make([]int, len(large)) // where each interrupts buf
	from := 0
	for i, l := range large {
		*buf = append(*buf, (*outline)[from:fields[l.index].start]...)
		if r.IsFlexible() {
			*buf = binary.AppendUvarint(*buf, uint64(len(l.records))+1)
		} else {
			*buf = binary.BigEndian.AppendUint32(*buf, uint32(len(l.records)))
		}
		ends[i] = len(*buf)
		from = fields[l.index].end
	}
	*buf = append(*buf, (*outline)[from:]...)
	parts = make([][]byte, 0, 2*len(large)+1)
	from = 0
	for i, l := range large { // only now, because an append may have moved buf
		parts = append(parts, (*buf)[from:ends[i]], l.records)
		from = ends[i]
	}
	return append(parts, (*buf)[from:]), true
}

// detached holds the records of one partition of a response.
type detached struct {
	index   int // position of the partition among those of all topics
	records []byte
}

// detachLarge empties the partitions that have large records. copied is the size of the other records.
func detachLarge(r *kmsg.FetchResponse) (large []detached, copied int) {
	index := 0
	for _, t := range r.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if len(p.RecordBatches) >= minUncopied {
				large = append(large, detached{index, p.RecordBatches})
				p.RecordBatches = []byte{}
			}
			copied += len(p.RecordBatches)
			index++
		}
	}
	return large, copied
}

// field is the position of a partition's records in an encoded response, including their length.
type field struct{ start, end int }

// recordFields finds the records of each partition in the encoding of r, from version 4 on.
func recordFields(encoded []byte, r *kmsg.FetchResponse) (fields []field) {
	in := cursor.Cursor{Rest: encoded, Flexible: r.IsFlexible()}
	skipFrom := func(version int16, size int64) {
		if r.Version >= version {
			in.Bytes(size)
		}
	}
	in.Bytes(4)      // the throttle time
	skipFrom(7, 2+4) // the error code and the session
	for range in.Length() {
		if r.Version < firstWithTopicIDs {
			in.Text()
		}
		skipFrom(firstWithTopicIDs, 16)
		for range in.Length() {
			in.Bytes(4 + 2 + 8 + 8) // the partition, the error code, the high-water mark and the last stable offset
			skipFrom(5, 8)          // the log's start
			for range in.Length() { // aborted transactions
				in.Bytes(8 + 8)
				in.SkipTags()
			}
			skipFrom(11, 4) // the preferred replica
			start := len(encoded) - len(in.Rest)
			in.Bytes(in.Length())
			fields = append(fields, field{start, len(encoded) - len(in.Rest)})
			in.SkipTags()
		}
		in.SkipTags()
	}
	return fields
}
