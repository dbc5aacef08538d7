// SPDX-License-Identifier: Apache-2.0

package batch

// ExternalProducer is the state of a producer whose batches may arrive in any order, such as a client
// of a gateway. Its window is in the order of offsets. With an empty window, it announces that the next
// batch with its id is the first of such a producer.
type ExternalProducer Producer

// Type returns TypeExternalProducer.
func (ExternalProducer) Type() EntryType { return TypeExternalProducer }

// AppendTo appends the entry's bytes, which are laid out like those of a [Producer].
func (e ExternalProducer) AppendTo(dst []byte) []byte { return Producer(e).AppendTo(dst) }
