// SPDX-License-Identifier: Apache-2.0

package config

import (
	"testing"
	"time"
)

func TestShutdownLimitGrowsWithTheShardsUnlessItIsSet(t *testing.T) {
	c := Config{Shutdown: Shutdown{Grace: Duration(time.Second)}}
	for shards, want := range map[int]time.Duration{0: 21 * time.Second, 400: 41 * time.Second, 5000: 81 * time.Second, -1: 81 * time.Second} {
		if got := c.StopWithin(shards); got != want {
			t.Errorf("with %d shards, the limit is %v, want %v", shards, got, want)
		}
	}
	c.Shutdown.Timeout = Duration(5 * time.Second)
	if got := c.StopWithin(5000); got != 5*time.Second {
		t.Errorf("with a timeout of 5s, the limit is %v", got)
	}
}
