// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"time"

	"margay.dev/wire/code"
)

// staleRoutes is how long after shards were added a publisher may still write by the old count.
const staleRoutes = time.Minute

// probes responds to publishes that only ask whether they are stored. Added shards move keys, so a
// publisher looks for a repeated write in the shards that its key has left.
type probes struct {
	shards uint32 // the log's number of shards, according to the latest probe
	since  int64  // shard time (us) of the first probe with that number; never before the change
}

// missed returns the response to a probe that is no duplicate. Its retry time tells the publisher for
// how long this shard may hold dedup ids of keys that have left it. A new leader starts that time again.
func (x *probes) missed(at int64, shards uint32, window time.Duration) *code.Error {
	if shards != x.shards {
		x.shards, x.since = shards, at
	}
	left := window + staleRoutes - time.Duration(at-x.since)*time.Microsecond
	return code.New(code.NotFound, "the shard has not stored the write").With(code.DetailIndex, 0).Retry(max(left, 0))
}
