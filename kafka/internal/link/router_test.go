// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

func TestRouterWaitsLongerForTheOnlyBroker(t *testing.T) {
	for _, c := range []struct {
		seeds   []string
		dial    time.Duration
		awaited bool
	}{
		{[]string{"a"}, 3 * time.Second, true},
		{[]string{"a"}, 5 * time.Second, false},
		{[]string{"a", "b"}, 3 * time.Second, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			awaited := false
			r := Router{Seeds: c.seeds, Dial: func(ctx context.Context, _ string) (session.Conn, error) {
				awaited = wait.Sleep(ctx, c.dial)
				return nil, errors.New("refused")
			}}
			if _, err := r.Conn(t.Context(), "a"); err == nil || awaited != c.awaited {
				t.Errorf("a dial of %v among %v: awaited %v, want %v; error %v", c.dial, c.seeds, awaited, c.awaited, err)
			}
		})
	}
}
