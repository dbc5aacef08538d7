// SPDX-License-Identifier: Apache-2.0

package shard

import "margay.dev/wire/batch"

// covers reports whether the retention applies to the records of an origin.
func (c Cleanup) covers(origin batch.Origin) bool {
	switch origin {
	case batch.OriginKafkaRetained:
		return true
	case batch.OriginKafka: // a TTL that was set later is only for native records
		return c.DeletePolicy
	case batch.OriginUnknown:
		return c.DeletePolicy && c.ExpireUnknown
	default:
		return false
	}
}

// originOf returns the origin of a publish's records.
func (c Cleanup) originOf(p *Publish) batch.Origin {
	switch {
	case !p.FromKafka:
		return batch.OriginNative
	case c.Retention > 0 || c.CompactPolicy:
		return batch.OriginKafkaRetained
	}
	return batch.OriginKafka
}
