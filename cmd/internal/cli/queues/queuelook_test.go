// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/client"
)

func TestPeekShowsHowLongAMessageHasRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for want, since := range map[string]time.Time{
			"in flight at ada, running for 1m30s, 1 attempt failed": time.Now().Add(-90500 * time.Millisecond),
			"in flight at ada, running for 0s, 1 attempt failed":    time.Now().Add(time.Second), // the broker's clock is ahead
			"in flight at ada, 1 attempt failed":                    {},                          // prefetched
		} {
			if got := queuedWords(&client.QueueRecord{State: client.InFlight, Consumer: "ada", Attempts: 1, Since: since}); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	})
}
