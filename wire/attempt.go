// SPDX-License-Identifier: Apache-2.0

package wire

import "margay.dev/wire/code"

// FenceCopies, as the [Publish.Previous] of an external producer, promises that the producer never repeats a
// refused attempt with the same doubt. The shard may then fence its copies. Such a producer has no preceding
// sequence, so the field is free.
const FenceCopies uint64 = 1<<64 - 1

// These values of an external producer's [Publish.Previous] mark a first attempt that was slow. Its doubt is
// only its age, and must not rank it above a retry that has overtaken it.
const (
	SlowOriginal            = FenceCopies - 1
	SlowOriginalFenceCopies = FenceCopies - 2 // also makes the promise of [FenceCopies]
)

// Fenced reports whether the refusal of a [Publish] also holds for the batch's earlier attempts: none is
// stored, and none will be. The shard shows that by adding the batch's sequence to the error.
func Fenced(err *code.Error) bool {
	return err != nil && err.Class != code.ClassUnknown && err.Code != code.OutOfOrder &&
		err.Details.Set.Has(code.DetailLastSequence)
}

func (c *cursor) attempt() uint32 {
	n := c.u32()
	if n == 0 {
		c.fail(ErrValue)
	}
	return n
}
