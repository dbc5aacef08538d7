// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"crypto/sha256"
	"encoding/binary"

	"margay.dev/wire/batch"
)

// CopyKind selects what a [ReadCopy] returns.
type CopyKind uint8

// The kinds of [ReadCopy].
const (
	CopyCommitted  CopyKind = iota // the leader's committed range, as CopyBounds
	CopyStored                     // any replica's stored range, as CopyBounds
	CopyDigests                    // any replica's batch digests, as CopyData
	CopyFiles                      // the leader's files up to the high-water mark, and then the objects of its rows, as CopyData
	CopyLocalFiles                 // like CopyFiles, but with only the names of the objects
	CopyObject                     // the object of the leader's row that holds sequence From, as CopyData
)

// CopyDigestSize is the size of a batch's digest: its sequence and 16 bytes of a hash.
const CopyDigestSize = 8 + 16

// ReadCopy reads one broker's copy of a shard, for a backup or to compare replicas. The response
// ends with [Done] or [Error].
type ReadCopy struct {
	Log   batch.LogID
	Shard uint32
	Kind  CopyKind
	// From and Until bound the sequences of [CopyDigests]. Until is exclusive.
	From, Until uint64
}

func (f *ReadCopy) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.u32(&f.Shard)
	enum(c, &f.Kind, CopyObject)
	c.u64(&f.From)
	c.u64(&f.Until)
	return c
}

// CopyBounds is a range of sequences in a copy. Until is exclusive.
type CopyBounds struct {
	From, Until uint64
	Generation  uint64 // generation of the copy's last batch
}

func (f *CopyBounds) fields(c *codec) *codec {
	c.u64(&f.From)
	c.u64(&f.Until)
	c.u64(&f.Generation)
	return c
}

// CopyData carries the next bytes of a file or, if File is empty, whole digests.
type CopyData struct {
	File string
	Data []byte // not empty
}

func (f *CopyData) fields(c *codec) *codec {
	c.string(&f.File)
	c.rest(&f.Data)
	return c
}

// CopyFrom adds a shard to the lane's feed, at the end of the client's copy. A feed keeps copies of
// many shards current. The response is [Done]; the next [CopyRound] judges the position.
type CopyFrom struct {
	Log   batch.LogID
	Shard uint32
	ID    uint64 // repeated in the shard's events; zero removes the shard from the feed

	Sequence, Offset uint64 // after the copy's last batch; zero if the copy is empty
	Generation       uint64 // generation of that batch
	Digest           uint64 // [BatchDigest] of that batch; zero if the copy ends in a gap
}

// BatchDigest identifies a stored batch, and is never zero. It leaves out the flushed length, because
// each replica stamps its own. The header's checksum stands for the records.
func BatchDigest(b batch.Batch) uint64 {
	header := make([]byte, 0, batch.HeaderSize)
	sum := sha256.Sum256(append(append(header, b[8:40]...), b[48:batch.HeaderSize]...))
	return binary.LittleEndian.Uint64(sum[:]) | 1
}

func (f *CopyFrom) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.u32(&f.Shard)
	c.u64(&f.ID)
	c.u64(&f.Sequence)
	c.u64(&f.Offset)
	c.u64(&f.Generation)
	c.u64(&f.Digest)
	return c
}

// CopyRound requests the changes to the shards of the lane's feed. The response is a series of
// [CopyEvent] that ends with [FeedRoundEnd], or with [Error].
type CopyRound struct {
	Stamp  uint64 // the client's name for the round, such as the time of the request
	Offers bool   // also list the led shards that are not in the feed
}

func (f *CopyRound) fields(c *codec) *codec {
	c.u64(&f.Stamp)
	c.bool(&f.Offers)
	return c
}

// FeedKind is the kind of a [CopyEvent].
type FeedKind uint8

// The kinds of [CopyEvent].
const (
	FeedRoundEnd   FeedKind = iota // shards without an event in the round were unchanged
	FeedOffer                      // the broker leads the shard, in generation Value; Data has a [CopyOffer]
	FeedRestart                    // the next batches are deleted; the oldest file follows
	FeedBatches                    // Data has the next committed batches
	FeedGap                        // Data has a range that a repair deleted, as in gaps.json
	FeedObject                     // Data names the object of a new row, of Value bytes
	FeedObjectGone                 // Data names the object of a removed row
	FeedReached                    // all that was committed before round Stamp was sent; Value is the local start
	FeedEnded                      // the shard has left the feed, for the reason in Data
	FeedDiverged                   // like FeedEnded, because the shard's history does not continue the copy
)

// CopyEvent is one part of the response to a [CopyRound].
type CopyEvent struct {
	Log   batch.LogID
	Shard uint32
	ID    uint64 // id of the shard's [CopyFrom]
	Kind  FeedKind
	Stamp uint64 // stamp of a round, in [FeedRoundEnd] and [FeedReached]
	Value uint64
	Start uint64 // sequence of the log's start, in [FeedReached]
	Data  []byte
}

func (f *CopyEvent) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.u32(&f.Shard)
	c.u64(&f.ID)
	enum(c, &f.Kind, FeedDiverged)
	c.u64(&f.Stamp)
	c.u64(&f.Value)
	c.u64(&f.Start)
	c.blob(&f.Data)
	return c
}

// CopyOffer is the data of a [FeedOffer]: what a copy must know of a shard before it takes a batch.
type CopyOffer struct {
	Start, StartOffset uint64 // the committed start of the log
	Earliest           uint64 // below StartOffset if compaction has relocated records from before the start
	LastLoss           uint64 // the latest generation that may have begun without some committed records
	// Repairs has the ranges of sequences that repairs have deleted, each end exclusive.
	Repairs [][2]uint64
}

// Append appends the encoded offer to b.
func (o *CopyOffer) Append(b []byte) []byte {
	for _, v := range []uint64{o.Start, o.StartOffset, o.Earliest, o.LastLoss, uint64(len(o.Repairs))} {
		b = binary.AppendUvarint(b, v)
	}
	for _, r := range o.Repairs {
		b = binary.AppendUvarint(b, r[0])
		b = binary.AppendUvarint(b, r[1])
	}
	return b
}

// ParseCopyOffer decodes an offer. It ignores any bytes after it, so that later releases can add fields.
func ParseCopyOffer(data []byte) (CopyOffer, error) {
	c := cursor{body: data}
	o := CopyOffer{Start: c.uvarint(), StartOffset: c.uvarint(), Earliest: c.uvarint(), LastLoss: c.uvarint()}
	for n := c.uvarint(); n > 0 && c.err == nil; n-- {
		o.Repairs = append(o.Repairs, [2]uint64{c.uvarint(), c.uvarint()})
	}
	return o, c.err
}
