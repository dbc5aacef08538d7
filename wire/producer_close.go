// SPDX-License-Identifier: Apache-2.0

package wire

// ProducerClose tells a shard that a producer will send nothing more, not even a retry, so that the
// shard can forget it early. The response is Done.
type ProducerClose ProducerState

// Type returns TypeProducerClose.
func (*ProducerClose) Type() Type { return TypeProducerClose }

// Size returns the size of the body.
func (f *ProducerClose) Size() int { return (*ProducerState)(f).Size() }

// Append appends the body.
func (f *ProducerClose) Append(dst []byte) []byte { return (*ProducerState)(f).Append(dst) }

// Parse reads the body.
func (f *ProducerClose) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeProducerClose}
	f.Log, f.Shard, f.Producer = c.logID(), c.u32(), c.id()
	return c.done()
}
