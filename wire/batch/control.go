// SPDX-License-Identifier: Apache-2.0

package batch

import "slices"

// EntryType identifies a kind of control entry. Numbers are never reused.
type EntryType uint64

// The entry types of format version 1.
const (
	TypeOpening        EntryType = 1
	TypeLogStart       EntryType = 2
	TypeCheckpointPart EntryType = 3
	TypeProducer       EntryType = 4
	TypeGenerations    EntryType = 5
	TypeCursor         EntryType = 6
	TypeDedup          EntryType = 7
	TypeLast           EntryType = 8
	TypeGroup          EntryType = 9
	TypeSettled        EntryType = 10
	TypeAttempt        EntryType = 11
	TypeDead           EntryType = 12
	TypeCommand        EntryType = 13
	TypeSlot           EntryType = 14
	TypeStaged         EntryType = 15
)

// The entry types of format version 4.
const (
	TypePlacement        EntryType = 16
	TypeKafkaProducer    EntryType = 17
	TypeHorizon          EntryType = 18
	TypeExternalProducer EntryType = 19
)

// TypeSchedule is the entry type of format version 5.
const TypeSchedule EntryType = 20

// The entry types of format version 6.
const (
	TypeUploaded   EntryType = 21
	TypeLocalStart EntryType = 22
)

// The entry types of format version 7.
const (
	TypeVerdict  EntryType = 23
	TypeCalls    EntryType = 24
	TypeReply    EntryType = 25
	TypeOutcomes EntryType = 26
)

// The entry types of format version 8.
const (
	TypeDropped EntryType = 27
	TypeSkipped EntryType = 28
)

// The entry types of format version 10.
const (
	TypeDedupHashes   EntryType = 29
	TypeDedupSums     EntryType = 30
	TypeProducerFates EntryType = 31
	TypeKeptProducer  EntryType = 32
	TypeAdopted       EntryType = 33
)

// Entry is one entry of a control batch: [Opening], [LogStart], [CheckpointPart], [Producer],
// [Generations], [Cursor], [Dedup], [Last], [Group], [Settled], [Attempt], [Dead], [Command], [Slot],
// [Staged], [Placement], [KafkaProducer], [Horizon], [ExternalProducer], [Schedule], [Uploaded],
// [LocalStart], [Verdict], [Calls], [Reply], [Outcomes], [Dropped], [Skipped], [DedupHashes], [DedupSums],
// [ProducerFates], [KeptProducer] or [Adopted].
type Entry interface {
	Type() EntryType
	// AppendTo appends the entry's bytes, without type and length.
	AppendTo(dst []byte) []byte
}

// BuildControl returns an unassigned control batch. If the first entry is a [CheckpointPart], the
// batch is part of a checkpoint, and starts one if the index is 0.
//
// A batch without entries or above [MaxBatch] fails every check. Use [BuildCheckpoint] for entries
// whose total size is unbounded.
func BuildControl(entries ...Entry) Batch { return buildControl(entries, 512) }

// buildControl is [BuildControl] with the capacity to allocate at first.
func buildControl(entries []Entry, capacity int) Batch {
	var scratch []byte
	out := make([]byte, HeaderSize, capacity)
	for _, e := range entries {
		scratch = e.AppendTo(scratch[:0])
		out = appendUvarint(out, uint64(e.Type()))
		out = appendUvarint(out, uint64(len(scratch)))
		out = append(out, scratch...)
	}
	attributes := AttrControl
	if len(entries) > 0 {
		if part, ok := entries[0].(CheckpointPart); ok {
			attributes |= AttrCheckpoint
			if part.Index == 0 {
				attributes |= AttrCheckpointStart
			}
		}
	}
	b := Batch(slices.Clip(out))
	b.seal(produced{attributes: attributes, count: len(entries), metaSize: len(b) - HeaderSize})
	return b
}

const (
	// partTarget is the size in bytes at which a checkpoint starts a new part.
	partTarget = 1 << 20
	// entryOverhead is about what an entry's type and length take, in bytes.
	entryOverhead = 8
)

// BuildCheckpoint splits the entries into control batches, each starting with its [CheckpointPart].
// It returns at least one batch, because every segment starts with a checkpoint, even an empty one.
func BuildCheckpoint(entries ...Entry) []Batch {
	var (
		groups  [][]Entry
		sizes   []int // bytes of each group's entries
		scratch []byte
		from    int
		size    int
	)
	for i, e := range entries {
		scratch = e.AppendTo(scratch[:0])
		if i > from && (size+len(scratch) > partTarget || i-from >= maxDecodeCount/2) {
			groups, sizes = append(groups, entries[from:i]), append(sizes, size)
			from, size = i, 0
		}
		size += len(scratch)
	}
	groups, sizes = append(groups, entries[from:]), append(sizes, size)
	out := make([]Batch, len(groups))
	for i, g := range groups {
		all := make([]Entry, 0, len(g)+1)
		all = append(all, CheckpointPart{Index: uint32(i), Total: uint32(len(groups))})
		out[i] = buildControl(append(all, g...), HeaderSize+sizes[i]+entryOverhead*cap(all))
	}
	return out
}

// Entries returns the entries of a control batch, or nil for a record batch. A skip has none. It fails with
// [ErrUnknownEntry] on an unknown type, because an entry from a newer release must not be ignored.
func (b Batch) Entries() ([]Entry, error) {
	if !b.IsControl() {
		return nil, nil
	}
	c := cursor{b: b.meta()}
	out := make([]Entry, 0, min(b.Count(), 64))
	for range b.Count() {
		start := c.pos
		e := parseEntry(&c)
		if c.err != nil {
			return nil, fault("read control entry", HeaderSize+c.at, c.err)
		}
		_, isPart := e.(CheckpointPart)
		if isPart != (b.IsCheckpoint() && len(out) == 0) || (isPart && !b.partMatches(e)) {
			return nil, fault("read control entry", HeaderSize+start, ErrEntry)
		}
		out = append(out, e)
	}
	if c.end(); c.err != nil {
		return nil, fault("read control entry", HeaderSize+c.at, c.err)
	}
	return out, nil
}

// partMatches reports whether the entry agrees with the attribute bits. Storage relies on the bits,
// and readers of the checkpoint on the entry.
func (b Batch) partMatches(e Entry) bool {
	part, ok := e.(CheckpointPart)
	return ok && (part.Index == 0) == b.IsCheckpointStart()
}

func parseEntry(c *cursor) Entry {
	start := c.pos
	t := EntryType(c.uvarint())
	in := cursor{b: c.bytes(c.length())}
	if c.err != nil {
		return nil
	}
	var e Entry
	switch t {
	case TypeOpening:
		e = parseOpening(&in)
	case TypeLogStart:
		e = parseLogStart(&in)
	case TypeCheckpointPart:
		e = parseCheckpointPart(&in)
	case TypeProducer:
		e = parseProducer(&in)
	case TypeExternalProducer:
		e = ExternalProducer(parseProducer(&in))
	case TypeGenerations:
		e = parseGenerations(&in)
	case TypeCursor:
		e = parseCursor(&in)
	case TypeDedup:
		e = parseDedup(&in)
	case TypeLast:
		e = parseLast(&in)
	case TypeGroup:
		e = parseGroup(&in)
	case TypeSettled:
		e = parseSettled(&in)
	case TypeAttempt:
		e = parseAttempt(&in)
	case TypeDead:
		e = parseDead(&in)
	case TypeCommand:
		e = parseCommand(&in)
	case TypeSlot:
		e = parseSlot(&in)
	case TypeStaged:
		e = parseStaged(&in)
	case TypePlacement:
		e = parsePlacement(&in)
	case TypeKafkaProducer:
		e = parseKafkaProducer(&in)
	case TypeHorizon:
		e = parseHorizon(&in)
	case TypeSchedule:
		e = parseSchedule(&in)
	case TypeUploaded:
		e = parseUploaded(&in)
	case TypeLocalStart:
		e = LocalStart(parseLogStart(&in))
	case TypeVerdict:
		e = parseVerdict(&in)
	case TypeCalls:
		e = parseCalls(&in)
	case TypeReply:
		e = parseReply(&in)
	case TypeOutcomes:
		e = parseOutcomes(&in)
	case TypeDropped:
		e = parseDropped(&in)
	case TypeSkipped:
		e = parseSkipped(&in)
	case TypeDedupHashes:
		e = parseDedupHashes(&in)
	case TypeDedupSums:
		e = parseDedupSums(&in)
	case TypeProducerFates:
		e = parseProducerFates(&in)
	case TypeKeptProducer:
		e = parseKeptProducer(&in)
	case TypeAdopted:
		e = Adopted{}
	default:
		c.pos = start
		c.fail(ErrUnknownEntry)
		return nil
	}
	in.end()
	if in.err != nil {
		c.pos -= len(in.b) - in.at
		c.fail(in.err)
		return nil
	}
	return e
}

// CheckpointPart is the first entry in every batch of a checkpoint. A checkpoint is valid once its
// last part is.
type CheckpointPart struct {
	Index uint32
	Total uint32
}

// Type returns TypeCheckpointPart.
func (CheckpointPart) Type() EntryType { return TypeCheckpointPart }

// Last reports whether this part completes the checkpoint.
func (e CheckpointPart) Last() bool { return e.Index+1 == e.Total }

// AppendTo appends the entry's bytes.
func (e CheckpointPart) AppendTo(dst []byte) []byte {
	return appendUvarint(appendUvarint(dst, uint64(e.Index)), uint64(e.Total))
}

func parseCheckpointPart(c *cursor) CheckpointPart {
	e := CheckpointPart{Index: c.u32(), Total: c.u32()}
	if e.Index >= e.Total {
		c.fail(ErrEntry)
	}
	return e
}

// CheckpointPart returns the batch's [CheckpointPart] without reading its other entries. If the
// batch is not part of a checkpoint, ok is false.
func (b Batch) CheckpointPart() (part CheckpointPart, ok bool) {
	if !b.IsCheckpoint() {
		return CheckpointPart{}, false
	}
	c := cursor{b: b.meta()}
	part, ok = parseEntry(&c).(CheckpointPart)
	return part, ok && b.partMatches(part)
}
