// SPDX-License-Identifier: Apache-2.0

package batch

import "iter"

// DedupHeader is the header name that marks a dedup id. It has this meaning only as a record's
// first header. A shard stores the first record with a given id and key, and responds to duplicates
// with that record's offset.
const DedupHeader = "dedup-id"

// MaxIndependent is the most records of a batch whose records the leader decides one by one. No larger
// batch can have a dedup id.
const MaxIndependent = 256

// HasIDs reports whether a record of the batch has a dedup id. It needs only the header.
func (b Batch) HasIDs() bool { return b.Attributes()&(AttrDedup|AttrIDs) != 0 }

// DedupID returns the dedup id of a batch that has one record, or else nil. It aliases the batch.
func (b Batch) DedupID() []byte {
	if b.Attributes()&AttrDedup != 0 {
		for r := range b.DedupIDs() {
			return r.ID
		}
	}
	return nil
}

// RecordID is what identifies a record for deduplication. ID and Key alias the batch.
type RecordID struct {
	Index   int // the record's index in the batch
	ID, Key []byte
}

// DedupIDs yields the records that have a dedup id, in order.
func (b Batch) DedupIDs() iter.Seq[RecordID] {
	return func(yield func(RecordID) bool) {
		if !b.HasIDs() {
			return
		}
		var (
			metas Metas
			m     Meta
			body  = cursor{b: b.body()}
		)
		for metas.reset(b); metas.left > 0; {
			metas.step(&m)
			id := firstID(body.bytes(m.HeadersSize))
			body.bytes(m.ValueSize)
			if metas.c.err != nil || body.err != nil {
				return
			}
			if id != nil && !yield(RecordID{Index: metas.index, ID: id, Key: m.Key}) {
				return
			}
		}
	}
}

// firstID returns the dedup id of an encoded header section, or nil. It validates the id, because
// reading a stored batch does not check its records, and a different release may have written it.
func firstID(headers []byte) []byte {
	if len(headers) == 0 {
		return nil
	}
	c := cursor{b: headers}
	headerCount(&c)
	name := c.bytes(c.length())
	id := c.bytes(c.length())
	if c.err != nil || string(name) != DedupHeader || !validDedupID(len(id)) {
		return nil
	}
	return id
}

func hasDedupID(headers []Header) bool { return len(headers) > 0 && headers[0].Key == DedupHeader }

func validDedupID(size int) bool { return size >= 1 && size <= MaxDedupID }

// ShareIDs lets records with a dedup id share the batch, up to [MaxIndependent] records. It also limits
// a batch of several records to [MaxIndependentBytes]. It applies until [Builder.Reset]. Such a batch needs
// format version 10.
func (b *Builder) ShareIDs() { b.sharesIDs = true }

// sizeLimit returns the size that the batch may have with one more record.
func (b *Builder) sizeLimit() int {
	if b.sharesIDs && b.count > 0 && b.fates == "" { // winners may use the margin
		return min(b.lim.Batch, MaxIndependentBytes)
	}
	return b.lim.Batch
}

// fitsID reports whether the rules for dedup ids allow one more record, which may have an id.
func (b *Builder) fitsID(hasID bool) bool {
	switch {
	case b.count == 0, !b.dedup && !hasID:
		return true
	default:
		return b.sharesIDs && b.count < MaxIndependent
	}
}

// idAttribute returns the attribute of a batch of count records, of which one or more have a dedup id.
func idAttribute(count int) Attr {
	if count == 1 {
		return AttrDedup
	}
	return AttrIDs
}
