// SPDX-License-Identifier: Apache-2.0

package wire

import "encoding/binary"

// GroupChanged tells a consumer that its group was paused, reset, purged or reconfigured in a shard.
// The consumer should release the messages of that shard that it has not started. The frame is
// ordered with the shard's Messages frames.
//
// It is also sent after a claim has timed out. The consumer must respond with a Flow, which shows
// that it is alive; until then the lane may receive no messages.
type GroupChanged struct {
	Shard uint32
	// Resets is the group's reset count. Claims with a different one have already ended.
	Resets uint32
	// AckWaitUs is how long later claims last, in microseconds. It is not zero.
	AckWaitUs uint64
}

// Type returns TypeGroupChanged.
func (*GroupChanged) Type() Type { return TypeGroupChanged }

// Size returns the size of the body.
func (*GroupChanged) Size() int { return 4 + 4 + 8 }

// Append appends the body.
func (f *GroupChanged) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, f.Shard)
	dst = binary.LittleEndian.AppendUint32(dst, f.Resets)
	return binary.LittleEndian.AppendUint64(dst, f.AckWaitUs)
}

// Parse reads the body.
func (f *GroupChanged) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeGroupChanged}
	f.Shard, f.Resets, f.AckWaitUs = c.u32(), c.u32(), c.id()
	return c.done()
}
