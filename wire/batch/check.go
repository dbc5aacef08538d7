// SPDX-License-Identifier: Apache-2.0

package batch

const (
	opPeek     = "peek batch"
	opStored   = "check stored batch"
	opProduced = "check produced batch"
)

// Peek returns the size of the stored batch at the start of b, which is how much to read for
// [CheckStored]. It needs only [HeaderSize] bytes and verifies no checksum.
func Peek(b []byte) (int, error) {
	if len(b) < HeaderSize {
		return 0, fault(opPeek, len(b), ErrShort)
	}
	if le.Uint32(b[posMagic:]) != magic {
		return 0, fault(opPeek, posMagic, ErrMagic)
	}
	if b[posVersion] != Version {
		return 0, fault(opPeek, posVersion, ErrVersion)
	}
	size := le.Uint32(b[posSize:])
	if size < HeaderSize || size > MaxBatch {
		return 0, fault(opPeek, posSize, ErrSize)
	}
	return int(size), nil
}

// CheckStored verifies both checksums and the header of the stored batch at the start of b, and
// returns that batch without any bytes that follow it. It does not examine the records: the
// checksum shows that they are the ones that the leader validated.
func CheckStored(b []byte) (Batch, error) {
	size, err := Peek(b)
	if err != nil {
		return nil, err
	}
	if checksum(b[posMagic:assignedSize]) != le.Uint32(b[posAssignedCRC:]) {
		return nil, fault(opStored, posAssignedCRC, ErrChecksum)
	}
	if len(b) < size {
		return nil, fault(opStored, len(b), ErrShort)
	}
	batch := Batch(b[:size:size])
	if checksum(batch[posSize:]) != le.Uint32(batch[posProducedCRC:]) {
		return nil, fault(opStored, posProducedCRC, ErrChecksum)
	}
	if pos, err := batch.checkHeader(); err != nil {
		return nil, fault(opStored, pos, err)
	}
	return batch, nil
}

// CheckProduced fully validates a batch from a producer, so that stored batches are always
// readable. It checks that the assigned part is empty, and verifies the checksum, the header, each
// record's meta and, unless the body is compressed, each header section. The attributes must match
// the records exactly.
//
// b must hold exactly one batch. CheckProduced never decompresses or allocates.
func CheckProduced(b []byte, lim Limits) (Batch, error) {
	if len(b) < HeaderSize {
		return nil, fault(opProduced, len(b), ErrShort)
	}
	batch := Batch(b)
	for i, x := range b[:assignedSize] {
		if x != 0 {
			return nil, fault(opProduced, i, ErrAssigned)
		}
	}
	if b[posVersion] != Version {
		return nil, fault(opProduced, posVersion, ErrVersion)
	}
	switch size := le.Uint32(b[posSize:]); {
	case size < HeaderSize || size > MaxBatch || uint64(size) < uint64(len(b)):
		return nil, fault(opProduced, posSize, ErrSize)
	case uint64(size) > uint64(len(b)):
		return nil, fault(opProduced, len(b), ErrShort)
	}
	if checksum(b[posSize:]) != le.Uint32(b[posProducedCRC:]) {
		return nil, fault(opProduced, posProducedCRC, ErrChecksum)
	}
	if batch.Attributes()&^producerMaySet != 0 {
		return nil, fault(opProduced, posAttributes, ErrAttributes)
	}
	if pos, err := batch.checkHeader(); err != nil {
		return nil, fault(opProduced, pos, err)
	}
	if pos, err := batch.checkRecords(lim.Effective()); err != nil {
		return nil, fault(opProduced, pos, err)
	}
	return batch, nil
}

// checkHeader validates the origin and the produced part of the header, and returns the byte position
// of any error. The declared size must already be known to equal len(b).
func (b Batch) checkHeader() (int, error) {
	attr := b.Attributes()
	switch {
	case b[posReserved] != 0:
		return posReserved, ErrAttributes
	case attr&^knownAttributes != 0 || attr&compressionMask > compressionZstd:
		return posAttributes, ErrAttributes
	case attr&AttrOrigins != 0 && attr&AttrCarried == 0:
		return posAttributes, ErrAttributes
	case b.Origin() > OriginKafkaRetained || (b.Origin() != OriginUnknown && !b.HasOffsets()):
		return posOrigin, ErrAttributes
	}
	meta, plain := uint64(le.Uint32(b[posMetaSize:])), uint64(le.Uint32(b[posPlainSize:]))
	switch {
	case meta > uint64(len(b)-HeaderSize):
		return posMetaSize, ErrSize
	case plain > MaxBatch-HeaderSize-meta:
		return posPlainSize, ErrSize
	case !b.Compressed() && plain != uint64(len(b)-HeaderSize)-meta:
		return posPlainSize, ErrSize
	}
	if attr&AttrSkip != 0 {
		return b.checkSkipHeader(attr)
	}
	if attr&AttrControl != 0 {
		return b.checkControlHeader(attr)
	}
	count, least := uint64(le.Uint32(b[posCount:])), uint64(minRecordMeta)
	switch {
	case attr&(AttrCheckpoint|AttrCheckpointStart) != 0:
		return posAttributes, ErrAttributes
	case b.HasIDs() && (attr&(AttrDedup|AttrIDs) != idAttribute(int(count)) || count > MaxIndependent || b.Compressed()):
		return posAttributes, ErrDedup
	case b.HasSettlement() && (b.HasIDs() || b.HasLosers()):
		return posAttributes, ErrSettlement
	}
	if attr&(AttrCarried|AttrExpired) != 0 {
		if pos, err := b.checkLeaderHeader(attr); err != nil {
			return pos, err
		}
		if least = minRelocatedMeta; b.IsExpired() {
			least = minExpiredMeta
		}
	}
	if b.HasSettlement() {
		left, pos, err := b.checkSettlement()
		if err != nil {
			return pos, err
		}
		meta = uint64(left)
	}
	if b.HasLosers() {
		left, err := b.checkFates()
		if err != nil {
			return HeaderSize, err
		}
		meta = uint64(left)
	}
	switch {
	case count == 0 || count > maxDecodeCount || count*least > meta:
		return posCount, ErrCount
	case (b.ProducerID() == 0) != (b.ProducerSequence() == 0):
		return posProducerID, ErrProducer
	}
	return 0, nil
}

// checkLeaderHeader validates a carried or expiry batch, which only a leader creates.
func (b Batch) checkLeaderHeader(attr Attr) (int, error) {
	switch {
	case b.IsCarried() && attr&^(AttrCarried|AttrOrigins|AttrScheduled|compressionMask) != 0, b.IsExpired() && attr != AttrExpired:
		return posAttributes, ErrAttributes
	case b.IsExpired() && b.PlainSize() != 0:
		return posPlainSize, ErrSize
	case b.ProducerID() != 0:
		return posProducerID, ErrProducer
	}
	return 0, nil
}

func (b Batch) checkControlHeader(attr Attr) (int, error) {
	count := uint64(le.Uint32(b[posCount:]))
	switch {
	case attr&(producerMaySet|AttrCarried|AttrExpired|AttrLosers) != 0,
		attr&AttrCheckpointStart != 0 && attr&AttrCheckpoint == 0:
		return posAttributes, ErrAttributes
	case b.PlainSize() != 0:
		return posPlainSize, ErrSize
	case count == 0 || count > maxDecodeCount || count*minControlEntry > uint64(b.metaSize()):
		return posCount, ErrCount
	case b.ProducerID() != 0 || b.ProducerSequence() != 0:
		return posProducerID, ErrProducer
	case b.FirstTimestamp() != 0:
		return posFirstTime, ErrTimestamp
	}
	return 0, nil
}

// checkRecords validates every record against the limits.
func (b Batch) checkRecords(lim Limits) (int, error) {
	switch {
	case HeaderSize+b.metaSize()+b.PlainSize() > lim.Batch || b.Size() > lim.Batch:
		return posSize, ErrLimit
	case b.Count() > lim.Records:
		return posCount, ErrLimit
	}
	var (
		metas     Metas
		m         Meta
		scheduled bool
		body      = cursor{b: b.body()}
		mayDedup  = b.HasIDs()
		dedup     bool
	)
	metas.reset(b)
	bodyStart := HeaderSize + b.metaSize()
	for metas.left > 0 {
		start := metas.c.pos
		metas.step(&m)
		if metas.c.err != nil {
			return HeaderSize + metas.c.at, metas.c.err
		}
		if len(m.Key) > lim.Key || m.HeadersSize > lim.HeaderBytes ||
			len(m.Key)+m.HeadersSize+m.ValueSize > lim.Record {
			return HeaderSize + start, ErrLimit
		}
		scheduled = scheduled || m.Delay|m.TTL != 0 || m.Priority != 0
		if b.Compressed() {
			continue
		}
		if m.HeadersSize > 0 && checkHeaders(&body, m.HeadersSize, lim.Headers, mayDedup) {
			dedup = true
		}
		body.bytes(m.ValueSize)
		if body.err != nil {
			return bodyStart + body.at, body.err
		}
	}
	switch metas.finish(); {
	case metas.c.err != nil:
		return HeaderSize + metas.c.at, metas.c.err
	case scheduled != b.Scheduled():
		return posAttributes, ErrSchedule
	case dedup != mayDedup:
		return posAttributes, ErrDedup
	}
	return 0, nil
}

// checkHeaders validates a header section of size bytes, and reports whether it starts with a dedup
// id. That is an error unless mayDedup is set, because the leader would overlook the id and
// silently store duplicates.
func checkHeaders(body *cursor, size, most int, mayDedup bool) (dedup bool) {
	start := body.pos
	c := cursor{b: body.bytes(size)}
	n := headerCount(&c)
	if n > most {
		c.fail(ErrLimit)
	}
	for i := range n {
		name := c.bytes(c.length())
		value := c.bytes(c.length())
		if c.err != nil {
			break
		}
		if i == 0 && string(name) == DedupHeader {
			if dedup = true; !mayDedup || !validDedupID(len(value)) {
				c.fail(ErrDedup)
			}
		}
	}
	c.end()
	if c.err != nil && body.err == nil {
		body.err, body.at = c.err, start+c.at
	}
	return dedup
}

// VerifyRecords reads all records or entries of a batch, decompressing if needed. It is for tools
// that must know whether everything is readable. The broker uses [CheckProduced] instead.
func (b Batch) VerifyRecords() error {
	if b.IsControl() {
		_, err := b.Entries()
		return err
	}
	r := b.Records()
	var rec Record
	for {
		if ok, err := r.Next(&rec); err != nil || !ok {
			return err
		}
	}
}
