// SPDX-License-Identifier: Apache-2.0

package tiercheck

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
)

func TestClaimantSeesWhetherTheOwnerRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := tier.NewDir(vfs.OS(), t.TempDir())
		if err := tier.Claim(t.Context(), store, own); err != nil {
			t.Fatal(err)
		}
		expect := func(what string, want error, wantWait bool) {
			t.Helper()
			waited := false
			err := tier.AwaitOwnerStopped(t.Context(), store, func() { waited = true })
			if !errors.Is(err, want) || waited != wantWait {
				t.Errorf("%s: error %v, waited %v", what, err, waited)
			}
		}
		link := &faultyStore{Store: store}
		running, stop := context.WithCancel(t.Context())
		go newChecker(link, true).KeepPresence(running)
		time.Sleep(10*time.Minute + time.Millisecond)
		if puts := link.puts.Load(); puts != 1 {
			t.Errorf("an idle broker wrote %d times", puts)
		}
		expect("a running owner", tier.ErrOwnerRunning, true)

		interrupted, interrupt := context.WithCancel(t.Context())
		tier.AwaitOwnerStopped(interrupted, store, interrupt)
		expect("after an interrupted attempt", tier.ErrOwnerRunning, true)

		stop()
		synctest.Wait()
		expect("a clean stop", nil, false)

		tier.ShowPresence(t.Context(), store, own, "b1")
		expect("a killed owner", nil, true)
		expect("the same again", nil, false)

		tier.ShowPresence(t.Context(), store, tier.Owner{Cluster: "reader"}, "b1")
		expect("a cluster that only reads", nil, false)
	})
}
