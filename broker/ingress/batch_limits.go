// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// batchLimits returns the limits for the batches of a connection. Kafka limits only the size of a batch,
// so its producers are exempt from the default limits of keys and headers. A limit that the operator has
// changed applies to everyone.
func (c *Config) batchLimits(features wire.Features) batch.Limits {
	// Any client can offer the feature, so it counts only on a broker that serves Kafka clients anyway.
	if !c.KafkaEnabled || !features.Has(wire.FeatureKafkaProducers) {
		return c.Batch
	}
	limits, wide := c.Batch.Effective(), c.Batch.Widened()
	if limits.Key == batch.MaxKey {
		limits.Key = wide.Key
	}
	if limits.Headers == batch.MaxHeaders {
		limits.Headers = wide.Headers
	}
	if limits.HeaderBytes == batch.MaxHeaderBytes {
		limits.HeaderBytes = wide.HeaderBytes
	}
	return limits
}
