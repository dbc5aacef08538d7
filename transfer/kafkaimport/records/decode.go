// SPDX-License-Identifier: Apache-2.0

package records

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Aborted names a transaction that a Fetch response lists as aborted.
type Aborted = kmsg.FetchResponseTopicPartitionAbortedTransaction

var decompressor = kgo.DefaultDecompressor()

// first returns the first batch of data and the offset after it. If data ends inside that batch, as a
// response may, the batch is nil.
func first(data []byte) (batch []byte, next int64) {
	if len(data) <= magicAt {
		return nil, 0
	}
	size := int64(binary.BigEndian.Uint32(data[lengthAt:])) + lengthEnd
	if size > int64(len(data)) || size <= magicAt {
		return nil, 0
	}
	next = int64(binary.BigEndian.Uint64(data)) + 1 // in formats 0 and 1, the last offset comes first
	if data[magicAt] >= 2 && size >= headerSize {
		next += int64(int32(binary.BigEndian.Uint32(data[lastDeltaAt:])))
	}
	return data[:size], next
}

// Whole returns the complete batches of a response to a fetch at from, and the offset of the next fetch.
// If that is not after from, the response has nothing new.
func Whole(data []byte, from int64) (whole []byte, next int64) {
	size := 0
	for batch, after := first(data); batch != nil; batch, after = first(data[size:]) {
		size += len(batch)
		from = max(from, after)
	}
	return data[:size], from
}

// Decoder reads a partition's part of a Fetch response as a consumer with read_committed does.
type Decoder struct {
	data     []byte
	next     int64
	aborted  []Aborted      // those that have not begun, by first offset
	aborting map[int64]bool // the producers whose current transaction is aborted
}

// NewDecoder returns a decoder for a result of [Whole]. It omits the records before from.
func NewDecoder(whole []byte, from int64, aborted []Aborted) *Decoder {
	byOffset := func(a, b Aborted) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) }
	return &Decoder{whole, from, slices.SortedFunc(slices.Values(aborted), byOffset), map[int64]bool{}}
}

// Run is a range of offsets, with all the committed records that it has.
type Run struct {
	Records    []Record // they may share memory with the response
	Next       int64    // the offset after the range
	Epoch      int32    // the leader epoch of the range's last batch, or -1
	Size       int      // the sum of [Record.Size]
	Compressed bool     // the source stores most of the records compressed
}

// More reports whether batches remain.
func (d *Decoder) More() bool { return len(d.data) > 0 }

// Read decodes batches until they have about maxBytes of records. After an error, the run still holds all
// that precedes the bad batch.
func (d *Decoder) Read(maxBytes int) (Run, error) {
	run := Run{Next: d.next, Epoch: -1}
	compressed := 0
	for d.More() && run.Size < maxBytes {
		batch, next := first(d.data)
		d.data = d.data[len(batch):]
		before := len(run.Records)
		all, packed, err := d.decode(run.Records, batch, next)
		if err != nil {
			return run, fmt.Errorf("the batch that ends at offset %d is damaged: %w", next-1, err)
		}
		for _, r := range all[before:] {
			run.Size += r.Size()
		}
		if packed {
			compressed += len(all) - before
		}
		d.next = max(d.next, next)
		run.Records, run.Next, run.Epoch, run.Compressed = all, d.next, -1, compressed > len(all)/2
		if batch[magicAt] == 2 {
			run.Epoch = int32(binary.BigEndian.Uint32(batch[lengthEnd:]))
		}
	}
	return run, nil
}

// decode appends the wanted records of a batch, which ends before next.
func (d *Decoder) decode(dst []Record, batch []byte, next int64) (_ []Record, compressed bool, _ error) {
	if batch[magicAt] != 2 {
		return d.decodeOld(dst, batch)
	}
	var b kmsg.RecordBatch
	if err := b.ReadFrom(batch); err != nil {
		return nil, false, err
	}
	if uint32(b.CRC) != crc32.Checksum(batch[attributesAt:], castagnoli) {
		return nil, false, errors.New("its checksum is wrong")
	}
	for len(d.aborted) > 0 && d.aborted[0].FirstOffset < next {
		d.aborting[d.aborted[0].ProducerID] = true
		d.aborted = d.aborted[1:]
	}
	switch {
	case b.Attributes&controlBatch != 0:
		markers, err := appendRecords(nil, &b, b.FirstOffset)
		if len(markers) > 0 && isAbort(markers[0]) {
			delete(d.aborting, b.ProducerID)
		}
		return dst, false, err
	case b.Attributes&transactional != 0 && d.aborting[b.ProducerID]:
		return dst, false, nil
	}
	dst, err := appendRecords(dst, &b, d.next)
	return dst, b.Attributes&codecBits != 0, err
}

// isAbort reads a marker's key, which has a version and a type of two bytes each.
func isAbort(marker Record) bool {
	key, _ := marker.Key()
	return len(key) >= 4 && binary.BigEndian.Uint16(key[2:]) == 0
}

// appendRecords does not use franz-go's records, whose timestamps overflow after the year 2262. Producers
// that set microseconds by mistake write such timestamps.
func appendRecords(dst []Record, b *kmsg.RecordBatch, from int64) ([]Record, error) {
	all := kbin.Reader{Src: b.Records}
	if codec := kgo.CompressionCodecType(b.Attributes & codecBits); codec != kgo.CodecNone && b.NumRecords > 0 {
		var err error
		if all.Src, err = decompressor.Decompress(b.Records, codec); err != nil {
			return nil, err
		}
	}
	previous := int32(-1)
	for range b.NumRecords {
		one := kbin.Reader{Src: all.VarintBytes()}
		one.Int8() // attributes
		later, further := one.Varlong(), one.Varint()
		if !one.Ok() || further <= previous || further > b.LastOffsetDelta {
			return nil, errors.New("a record is incomplete or out of order")
		}
		previous = further
		r := Record{Offset: b.FirstOffset + int64(further), Timestamp: b.FirstTimestamp + later, Body: one.Src}
		if b.Attributes&logAppendTime != 0 {
			r.Timestamp, r.Appended = b.MaxTimestamp, true
		}
		if r.Offset >= from {
			dst = append(dst, r)
		}
	}
	return dst, nil
}

// decodeOld decodes message formats 0 and 1, which old logs still have.
func (d *Decoder) decodeOld(dst []Record, batch []byte) (_ []Record, compressed bool, _ error) {
	read, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: d.next}, &kmsg.FetchResponseTopicPartition{RecordBatches: batch}, decompressor, nil)
	for _, r := range read.Records {
		timestamp, appended := r.Timestamp.UnixMilli(), false
		switch magic := batch[magicAt]; {
		case magic == 0:
			timestamp = -1
		case batch[magicAt+1]&logAppendTime != 0: // the wrapper's time holds for all of its messages
			timestamp, appended = int64(binary.BigEndian.Uint64(batch[magicAt+2:])), true
		}
		body := kbin.AppendVarintBytes(kbin.AppendVarintBytes(nil, r.Key), r.Value)
		dst = append(dst, Record{r.Offset, timestamp, kbin.AppendVarint(body, 0), appended})
		compressed = r.Attrs.CompressionType() != 0
	}
	return dst, compressed, read.Err
}
