// SPDX-License-Identifier: Apache-2.0

package history

// cut is a loss that a log's settings allow.
type cut struct {
	shard              Shard
	offset, generation uint64
	at                 int // moment
}

// Cut records that a shard lost the records from offset on, as its settings allow, and that records
// there from generation on are new. Acknowledgements of the lost records no longer bind, reads of
// them remain valid, and a later response may say that they are not stored. Records and answers
// must name their generations.
func (r *Recorder) Cut(s Shard, offset, generation uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.moment++
	r.cuts = append(r.cuts, cut{s, offset, generation, r.moment})
}

// dead reports whether a cut removed this generation's record at offset.
func (c *checker) dead(s Shard, offset, generation uint64) bool {
	_, dead := c.died(s, offset, generation)
	return dead
}

// died returns the moment of the first cut that removed this generation's record at offset. Cuts
// are stored in the order recorded.
func (c *checker) died(s Shard, offset, generation uint64) (at int, dead bool) {
	for _, x := range c.cuts {
		if x.shard == s && offset >= x.offset && generation != 0 && generation < x.generation {
			return x.at, true
		}
	}
	return 0, false
}

// fresh reports whether the record seen at a position was written after a cut, so that an earlier
// audit cannot have read it.
func (c *checker) fresh(at place) bool {
	for _, x := range c.cuts {
		if x.shard == at.shard && at.offset >= x.offset && c.seen[at].Generation >= x.generation {
			return true
		}
	}
	return false
}

// checkLostOrigins checks the records that were read and later lost: each must have a writer that
// was not refused before the loss. A retry after the loss may be refused permanently, since the log
// no longer shows the record.
func (c *checker) checkLostOrigins() {
	for _, r := range c.lost {
		a, ok := c.writer[r.Digest]
		died, _ := c.died(r.Shard, r.Offset, r.Generation)
		switch {
		case !ok:
			c.report(Phantom, r.Shard, r.Offset, "reader %s got key %q (%x), which no client wrote", r.reader, r.Key, r.Digest)
		case (a.Outcome == Refused || a.Outcome == Fatal) && a.ended < died:
			c.report(Stored, r.Shard, r.Offset, "reader %s got it, %s", r.reader, a)
		}
	}
}

// checkSomewhere checks that a record acknowledged without an offset exists, if an audit read the
// whole shard.
func (c *checker) checkSomewhere(a *attempt, places []place) {
	if len(places) > 0 {
		return
	}
	for _, x := range c.cuts {
		if x.shard == a.Shard {
			return // the cut may have removed it
		}
	}
	for _, x := range c.audits {
		if x.shard == a.Shard && x.from == 0 {
			c.report(Lost, a.Shard, 0, "%s, audit %s of %d up to %d did not get it", a, x.reader, x.from, x.to)
			return
		}
	}
}
