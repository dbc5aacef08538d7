// SPDX-License-Identifier: Apache-2.0

package wire

// Waiting reports that a [Publish] has reached its shard and has no result yet. So have the lane's earlier
// publishes to that shard. It has the publish's correlation id, and does not replace the response.
type Waiting struct {
	// Replicating is set if the shard's batches are moving over a slow link to another broker.
	Replicating bool
}

// Type returns TypeWaiting.
func (*Waiting) Type() Type { return TypeWaiting }

// Size returns the size of the body.
func (*Waiting) Size() int { return 1 }

// Append appends the body.
func (f *Waiting) Append(dst []byte) []byte { return appendBool(dst, f.Replicating) }

// Parse reads the body.
func (f *Waiting) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeWaiting}
	f.Replicating = c.bool()
	return c.done()
}
