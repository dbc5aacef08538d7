// SPDX-License-Identifier: Apache-2.0

package journal

import "hash/crc32"

// The filter fills the header block after its first sector. Each of its sectors ends with a checksum,
// so a torn write leaves every sector valid.
const (
	filterSectors     = RingOffset/Sector - 1
	filterSectorBytes = Sector - crc32.Size
)

// filter has one bit for each shard, which several shards may share. The bit is durably set while the
// shard depends on the journal. So damage to the frames cannot have harmed a shard whose bit is clear.
type filter [filterSectors][filterSectorBytes]byte

// filterBit locates a shard's bit.
func filterBit(k Key) (sector, index int, mask byte) {
	bit := int(checksum(le.AppendUint32(k.Log[:], k.Shard)) % (filterSectors * filterSectorBytes * 8))
	return bit / 8 / filterSectorBytes, bit / 8 % filterSectorBytes, 1 << (bit % 8)
}

// set sets a shard's bit, and reports whether it was clear.
func (f *filter) set(k Key) bool {
	sector, index, mask := filterBit(k)
	wasClear := f[sector][index]&mask == 0
	f[sector][index] |= mask
	return wasClear
}

// filterChecksum ties a sector to its place in one journal.
func filterChecksum(id uint64, sector int, bits []byte) uint32 {
	return crc32.Update(checksum(append(le.AppendUint64(nil, id), byte(sector))), castagnoli, bits)
}

// Spares reports whether the file of the journal with this id proves that a shard did not depend on
// it. Release 0.7 added entries without updating the filter, so only the run that created the
// journal may have added any.
func Spares(file []byte, id uint64, k Key) bool {
	if len(file) < RingOffset {
		return false
	}
	sector, index, mask := filterBit(k)
	b := file[(1+sector)*Sector:][:Sector]
	bits := b[:filterSectorBytes]
	return le.Uint32(b[filterSectorBytes:]) == filterChecksum(id, sector, bits) && bits[index]&mask == 0
}

// HeaderBlock returns the bytes before the ring: the header h, and the filter.
func (r *Ring) HeaderBlock(h Header) []byte {
	b := make([]byte, Sector, RingOffset)
	copy(b, h.Encode())
	for sector := range r.filter {
		bits := r.filter[sector][:]
		b = le.AppendUint32(append(b, bits...), filterChecksum(h.ID, sector, bits))
	}
	return b
}

// FilterChanged reports whether the next flush must include [Ring.HeaderBlock].
func (r *Ring) FilterChanged() bool { return r.filterChanged }

// NarrowFilter clears the bits of the shards that no longer depend on the ring. Setting one again costs
// a write of the header block, so this is done only when the start advances.
func (r *Ring) NarrowFilter() {
	r.filter = filter{}
	for k, s := range r.shards {
		if s.depends {
			r.filter.set(k)
		}
	}
	r.filterChanged = true
}
