// SPDX-License-Identifier: Apache-2.0

package tierwrite

import (
	"math/rand/v2"
	"time"

	"margay.dev/wire/wait"
)

const (
	firstBackoff = 200 * time.Millisecond
	maxBackoff   = 15 * time.Second
)

// retry is the state of work that is repeated until it succeeds.
type retry struct {
	err     error // error of the last attempt
	at      time.Time
	backoff time.Duration
}

// record notes the result of an attempt. The next one waits for between half and all of the backoff, so
// that the shards do not return to a throttling store together.
func (r *retry) record(now time.Time, err error, jitter *rand.PCG) {
	if err == nil {
		*r = retry{}
		return
	}
	r.err = err
	r.backoff = wait.Double(r.backoff, firstBackoff, maxBackoff)
	r.at = now.Add(r.backoff - time.Duration(jitter.Uint64()%uint64(r.backoff/2)))
}

func (r *retry) due(now time.Time) bool { return !now.Before(r.at) }
