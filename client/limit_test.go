// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"sync/atomic"
	"testing"

	"margay.dev/client/internal/fakebroker"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

func TestRequestLimitOfOldBrokerIsRetried(t *testing.T) {
	b, _, k := cached(t, 1)
	put(t, k, "k", "v")
	var calls atomic.Int32
	b.Script(func(s *fakebroker.Script) {
		s.Get = func(*wire.Get) error {
			if calls.Add(1) > 2 {
				return nil
			}
			return code.New(code.TooMany, "256 requests of the connection wait to be answered").With(code.DetailLimit, 256)
		}
	})
	if _, err := k.Get(within(t), "k"); err != nil {
		t.Fatal(err)
	}
}
