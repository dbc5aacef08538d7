// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"hash/maphash"
	"slices"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// decision decides the records of one independent batch. It changes nothing in the core, so a batch can still be
// refused afterwards. It lives on the stack, and allocates only for losers.
type decision struct {
	core    *Core
	publish *Publish
	now     int64 // time of the step (us)
	at      int64 // shard time (us), which the winners get as their append time

	records [batch.MaxIndependent]candidate
	hashes  [batch.MaxIndependent]batch.IDHash // set for each record with a dedup id
	fates   [batch.MaxIndependent]batch.Fate   // [batch.FateStored] until the record has lost

	duplicates []Loser // duplicates of records in the log, in order
	others     []Loser // all other losers
	winners    int
	newIDs     int // number of winners that have a dedup id

	dependsOn    uint64 // offset after the last record that a loser depends on
	readsControl bool   // the outcome depends on control batches, which take no offsets

	seed  maphash.Seed // for byKey and unfitKeys
	byID  winnerIndex  // the winner with each pair of id and key
	byKey winnerIndex  // the newest winner with each key; filled only if a check reads keys

	freeKeys int // number of keys that the cache can still take; negative if it is over its limit
	excess   int // number of keys that must go before all new keys fit

	unfitKeys winnerIndex // the first loser with each key that did not fit
	unfit     int         // number of those keys
}

// candidate is what a [decision] knows of a record.
type candidate struct {
	key     []byte // set by [decision.readKeys]; it aliases the batch
	deletes bool   // the record is a tombstone; set with key
	hasID   bool
	rank    uint8 // number of winners before this winner
}

// winnerIndex is a hash table with linear probing, which is at most half full. A cell holds the index of a record
// plus one, or 0 if it is empty.
type winnerIndex [2 * batch.MaxIndependent]uint16

func (d *decision) readKeys() {
	var m batch.Meta
	for metas, i := d.publish.Batch.Metas(), 0; ; i++ {
		if ok, _ := metas.Next(&m); !ok { // the batch was validated on arrival
			return
		}
		d.records[i].key, d.records[i].deletes = m.Key, m.Null
	}
}

// findDuplicates finds the duplicates of records in the log, including pending ones.
func (d *decision) findDuplicates() {
	for r := range d.publish.Batch.DedupIDs() {
		d.records[r.Index].hasID = true
		d.hashes[r.Index] = batch.HashID(r.ID, r.Key)
		if was, ok := d.core.dedups.originalOf(d.hashes[r.Index], r.ID, d.at); ok {
			d.fates[r.Index] = batch.FateDuplicate
			d.duplicates = append(d.duplicates, duplicateOf(r.Index, was))
			d.dependsOn = max(d.dependsOn, was.base+1)
		}
	}
}

// takeWinnerHashes returns the hashes of the winners' dedup ids, in order. It overwrites d.hashes.
func (d *decision) takeWinnerHashes() []batch.IDHash {
	n := 0
	for i := 0; n < d.newIDs; i++ {
		if d.records[i].hasID && d.fates[i] == batch.FateStored {
			d.hashes[n] = d.hashes[i]
			n++
		}
	}
	return d.hashes[:n]
}

// requireVersions returns an error if the shard cannot check the conditions that are still open. The error names a
// record with a condition if the batch has others, so that a client can send those again.
func (d *decision) requireVersions(eff *Effects) *code.Error {
	c, p := d.core, d.publish
	open := slices.IndexFunc(p.Conditions, func(want Condition) bool { return d.fates[want.Record] == batch.FateStored })
	if open < 0 {
		return nil
	}
	err := c.checkPlacement(p)
	if err != nil {
		d.readsControl = true
	} else {
		err = c.keys.require(d.now, eff)
	}
	if err == nil || len(p.Conditions) == p.Batch.Count() {
		return err
	}
	own := *err // other responses may share it
	return own.With(code.DetailIndex, uint64(p.Conditions[open].Record))
}

// decide gives a fate to each record that is no duplicate of one in the log. An error refuses them all.
func (d *decision) decide(eff *Effects) *code.Error {
	c, p := d.core, d.publish
	if err := d.requireVersions(eff); err != nil {
		return err
	}
	var err *code.Error
	if d.freeKeys, err = c.keys.free(p.Batch.Count()); err != nil {
		return err
	}
	checks := checks{limitsKeys: p.Batch.Count() > d.freeKeys, needsGroup: c.queue.refusesUnmatched()}
	checks.tracksKeys = checks.limitsKeys || len(p.Conditions) > 0
	if checks.tracksKeys || checks.needsGroup {
		d.readKeys()
	}
	d.seed = maphash.MakeSeed() // no outcome depends on it
	conditions := p.Conditions
	for i := range p.Batch.Count() {
		var want *Condition
		if len(conditions) > 0 && conditions[0].Record == i {
			want, conditions = &conditions[0], conditions[1:]
		}
		if d.fates[i] == batch.FateStored {
			d.decideRecord(i, want, checks)
		}
	}
	return d.checkUnfit()
}

// checks selects the work that a batch needs for each record.
type checks struct {
	limitsKeys bool // the batch may have more new keys than the cache can take
	tracksKeys bool // a record's fate may depend on an earlier winner with its key
	needsGroup bool // the queue refuses a message that no group selects
}

// decideRecord makes record i a winner or a loser. It applies the rules in the same order as [Core.publish].
func (d *decision) decideRecord(i int, want *Condition, checks checks) {
	c, r := d.core, &d.records[i]
	var idCell, keyCell *uint16
	if r.hasID {
		if idCell = d.cellOfID(&d.hashes[i]); *idCell != 0 {
			d.lose(duplicateOf(i, stored{base: d.offsetOf(*idCell), generation: c.cfg.Generation, appendTime: d.at}))
			return
		}
	}
	if checks.tracksKeys && r.key != nil {
		keyCell = d.cellOfKey(&d.byKey, r.key)
	}
	if want != nil { // its record has a key
		if have := d.version(i, *keyCell); !c.log.satisfies(have, *want) {
			d.lose(Loser{Record: uint8(i), Fate: batch.FateConflict, Value: have})
			return
		}
	}
	if checks.needsGroup && !c.queue.groups.Selects(c.log.nextOffset+uint64(d.winners), r.key) {
		d.readsControl = true
		d.lose(Loser{Record: uint8(i), Fate: batch.FateUnmatched})
		return
	}
	if checks.limitsKeys && keyCell != nil && !d.countKey(i, *keyCell) {
		d.lose(d.tooManyKeys(i))
		return
	}
	// Only a winner affects later records.
	if idCell != nil {
		*idCell = uint16(i) + 1
		d.newIDs++
	}
	if keyCell != nil {
		*keyCell = uint16(i) + 1
	}
	r.rank = uint8(d.winners)
	d.winners++
}

func (d *decision) lose(x Loser) {
	d.fates[x.Record] = x.Fate
	d.others = append(d.others, x)
}

func (d *decision) tooManyKeys(i int) Loser {
	return Loser{Record: uint8(i), Fate: batch.FateTooManyKeys, Value: uint64(d.core.cfg.MaxKeys)}
}

// checkUnfit returns an error if the keys that did not fit may fit soon, or if max_keys is not the reason.
func (d *decision) checkUnfit() *code.Error {
	k := d.core.keys
	if d.unfit == 0 {
		return nil
	}
	d.dependsOn = max(d.dependsOn, k.fullUntil())
	words := make([]uint64, batch.MaxIndependent/64)
	var first *Loser
	for i := range d.others {
		if x := &d.others[i]; x.Fate == batch.FateTooManyKeys {
			first = cmp.Or(first, x)
			words[x.Record/64] |= 1 << (x.Record % 64)
		}
	}
	err := k.checkShortage(d.now, d.excess, uint64(first.Record))
	if err != nil && k.listsRefused(d.now, err) {
		err.Details.Refused = code.IndexesOf(words)
	}
	return err
}

// version returns the version that the key of record i has after the earlier winners. winner is the key's cell.
func (d *decision) version(i int, winner uint16) uint64 {
	switch {
	case winner == 0:
		return d.loggedVersion(i)
	case d.records[winner-1].deletes:
		return 0
	default:
		return d.offsetOf(winner) + 1
	}
}

// loggedVersion returns the version that the key of record i has in the log.
func (d *decision) loggedVersion(i int) uint64 {
	version, dependsOn := d.core.keys.versionOf(d.records[i].key, d.at)
	d.dependsOn = max(d.dependsOn, dependsOn)
	return version
}

// countKey counts the key that record i adds or deletes, and reports whether the record fits. winner is the key's cell.
func (d *decision) countKey(i int, winner uint16) (fits bool) {
	k, r := d.core.keys, &d.records[i]
	var existed bool
	if winner != 0 {
		existed = !d.records[winner-1].deletes
	} else {
		existed = !k.lacks(r.key)
	}
	switch growth := growthOf(existed, !r.deletes); {
	case growth < 0:
		d.freeKeys += k.freedBy(1)
	case growth == 0:
	case k.fits(r.key, d.freeKeys):
		d.freeKeys--
	default:
		if cell := d.cellOfKey(&d.unfitKeys, r.key); *cell == 0 {
			*cell = uint16(i) + 1
			d.unfit++
		}
		d.excess = max(d.excess, d.unfit-d.freeKeys)
		return false
	}
	return true
}

// offsetOf returns the offset that the winner in a cell will get. [Core.Step] has appended any skip already.
func (d *decision) offsetOf(winner uint16) uint64 {
	return d.core.log.nextOffset + uint64(d.records[winner-1].rank)
}

// cellOfID returns the cell of the winner whose id and key have a hash, or else the empty cell for it.
func (d *decision) cellOfID(hash *batch.IDHash) *uint16 {
	for h := binary.LittleEndian.Uint64(hash[:]); ; h++ {
		cell := &d.byID[h%uint64(len(d.byID))]
		if *cell == 0 || d.hashes[*cell-1] == *hash {
			return cell
		}
	}
}

// cellOfKey returns the cell of a table's record with a key, or else the empty cell for it.
func (d *decision) cellOfKey(table *winnerIndex, key []byte) *uint16 {
	for h := maphash.Bytes(d.seed, key); ; h++ {
		cell := &table[h%uint64(len(table))]
		if *cell == 0 || bytes.Equal(d.records[*cell-1].key, key) {
			return cell
		}
	}
}
