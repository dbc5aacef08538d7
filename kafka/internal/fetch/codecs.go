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
	gzipWorks  bool // the consumer has continued after a gzip batch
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
	switch {
	case !r.sentGzip || c.gzipWorks || c.gzipFails:
	case offset < r.sent:
		c.gzipFails = true
	case offset <= r.next:
		c.gzipWorks = true
	}
}

// SetSoftware records the name of the client's library, from its ApiVersions request.
func (fr *Fetcher) SetSoftware(name string) { fr.codecs.ofSoftware = codec.OfSoftware(name) }
