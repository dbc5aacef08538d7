// SPDX-License-Identifier: Apache-2.0

package tiercheck

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/wire/wait"
)

// farStore delays each read and write.
type farStore struct {
	tier.Store
	delay time.Duration
}

func (s farStore) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	wait.Sleep(ctx, s.delay)
	return s.Store.Get(ctx, name, offset, length)
}

func (s farStore) Put(ctx context.Context, name string, body io.Reader, size int64, sum tier.MD5) error {
	wait.Sleep(ctx, s.delay)
	return s.Store.Put(ctx, name, body, size, sum)
}

func TestClaimFailsOnlyIfOneRequestTakesTooLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for delay, usable := range map[time.Duration]bool{700 * time.Millisecond: true, 3 * time.Second: true, time.Hour: false} {
			c := newChecker(farStore{tier.NewDir(vfs.OS(), t.TempDir()), delay}, false)
			start := time.Now()
			r := c.Examine(t.Context(), brokerapi.TierOrder{Claim: true})
			if (r.Problem == "") != usable || (!usable && time.Since(start) > timeout) {
				t.Errorf("with requests of %v: %+v after %v", delay, r, time.Since(start))
			}
		}
	})
}
