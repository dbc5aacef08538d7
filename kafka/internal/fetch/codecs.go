// SPDX-License-Identifier: Apache-2.0

package fetch

import "margay.dev/kafka/internal/codec"

// consumerCodecs is what a connection knows of its consumer's codecs. Its zero value knows nothing.
//
// A build of librdkafka may lack gzip. It then reports an error and fetches the same batch again. So
// if the first thing that a consumer does after a gzip batch is to go back, it gets no more gzip.
// If it only sought, the mistake costs some bandwidth until it reconnects.
type consumerCodecs struct {
	ofSoftware codec.Set
	gzipUnsure bool // the consumer is a librdkafka that has not reacted to a gzip batch yet
	gzipFails  bool
}

// known returns the codecs that the consumer is known to have.
func (c *consumerCodecs) known(clientID string) codec.Set {
	all := c.ofSoftware | codec.OfClientID(clientID)
	if c.gzipFails {
		return all.Without(codec.Gzip)
	}
	return all
}

// observe learns from the offset at which the consumer fetches the partition of r again.
func (c *consumerCodecs) observe(r *partitionReader, offset uint64) {
	if c.gzipUnsure && r.sentGzip && offset <= r.next { // a seek forwards shows nothing
		c.gzipUnsure = false
		c.gzipFails = offset < r.sent
	}
}

// SetSoftware records the name of the client's library, from its ApiVersions request.
func (fr *Fetcher) SetSoftware(name string) {
	fr.codecs = consumerCodecs{ofSoftware: codec.OfSoftware(name), gzipUnsure: codec.IsLibrdkafka(name)}
}
