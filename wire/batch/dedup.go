// SPDX-License-Identifier: Apache-2.0

package batch

// DedupHeader is the header name that marks a dedup id. It has this meaning only as a record's
// first header. A shard stores the first record with a given id, and responds to duplicates with
// that record's offset.
const DedupHeader = "dedup-id"

// DedupID returns the dedup id of the batch's one record, or nil when it has none. It aliases the batch.
func (b Batch) DedupID() []byte {
	if b.Attributes()&AttrDedup == 0 {
		return nil
	}
	var (
		metas Metas
		m     Meta
	)
	metas.reset(b)
	metas.step(&m)
	c := cursor{b: b.body(), err: metas.c.err}
	c.b = c.bytes(m.HeadersSize)
	c.pos = 0
	headerCount(&c)
	name := c.bytes(c.length())
	id := c.bytes(c.length())
	// Validate the id again: reading a stored batch does not check its records, and a different
	// release may have written it.
	if c.err != nil || string(name) != DedupHeader || !validDedupID(len(id)) {
		return nil
	}
	return id
}

func hasDedupID(headers []Header) bool { return len(headers) > 0 && headers[0].Key == DedupHeader }

func validDedupID(size int) bool { return size >= 1 && size <= MaxDedupID }
