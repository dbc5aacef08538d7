// SPDX-License-Identifier: Apache-2.0

package router

import "time"

// A log's id is never reused, so a request that names an id is safe on a map of any age. A name
// can be reused. The rules below decide whether a map is recent enough to resolve one. The versions
// come from the client's token, which the control plane stamps when it issues the token.

// Confirms reports whether a log that m finds by name may be returned to a client. deleted is the
// catalog version of the latest deletion of any log before the client's token was issued. If m is
// older, the log may be the deleted one, and the client must retry.
func (m *Map) Confirms(deleted uint64) bool { return m.Version() >= deleted }

// Denies reports whether a client may be told that a log which m lacks does not exist. created is
// the catalog version of the latest creation of any log before the client's token was issued.
// inContact reports whether the broker is following the control plane.
func (m *Map) Denies(created uint64, inContact bool) bool {
	return inContact && m.Version() > 0 && m.Version() >= created
}

const (
	doubtTime   = 500 * time.Millisecond // enough for a client to turn to the other brokers
	doubtRepeat = 10 * time.Second
)

// Doubt delays one connection's lookups at a broker that has lost the control plane. Such a broker
// cannot tell a partition from an outage, and the client's token may be older than a deletion. It
// therefore refuses lookups briefly. In a partition, the client gets its response from another
// broker meanwhile. In an outage, all brokers refuse, and the client is served when it returns.
//
// The zero value is ready for use. It is not safe for concurrent use.
type Doubt struct{ since time.Time }

// Over reports whether a lookup at now may be served. If not, the client must retry.
func (d *Doubt) Over(now time.Time) bool {
	if now.Sub(d.since) > doubtRepeat {
		d.since = now
	}
	return now.Sub(d.since) >= doubtTime
}
