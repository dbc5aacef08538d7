// SPDX-License-Identifier: Apache-2.0

package client

import (
	"time"

	"margay.dev/wire/code"
)

const (
	// leaderPoll is the first pause between attempts while a shard changes its leader.
	leaderPoll = 5 * time.Millisecond
	// leaderChangeTime is how long attempts stay that frequent. A planned change takes far less.
	leaderChangeTime = time.Second
)

// leaderChange shortens the pauses of one operation while its shard changes leader. Routes announce
// a new leader but not that it has opened the shard, so the client has to poll.
type leaderChange struct{ since time.Time }

// pause returns how long to wait after err, at most usual.
func (x *leaderChange) pause(c *Client, err *Error, usual time.Duration) time.Duration {
	switch err.Code {
	case code.NotLeader, code.Opening, code.Unavailable, code.ShuttingDown, code.OutcomeUnknown:
	default:
		return usual
	}
	if x.since.IsZero() {
		x.since = time.Now()
	}
	elapsed := time.Since(x.since)
	if !c.router.Clustered() || elapsed > leaderChangeTime {
		return usual
	}
	return min(usual, leaderPoll+c.rng.UpTo(elapsed/4))
}
