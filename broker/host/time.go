// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"time"

	"margay.dev/broker/internal/clock/brokertime"
	"margay.dev/broker/internal/replication/clusterstate"
	"margay.dev/wire/wait"
)

// This file connects package [brokertime] to the host.

func newBrokerTime(cfg *Config, c *clusterstate.Cluster) *brokertime.Clock {
	clocks := brokertime.Config{Wall: cfg.Wall, Interval: cfg.Clock, Steady: cfg.Steady, Boot: cfg.Boot, Logger: cfg.Logger}
	if c != nil {
		clocks.InCluster = true
		clocks.Boot = c.Boot
		clocks.Changed = c.Changed() // the heartbeat reports a wrong clock
	}
	return brokertime.New(clocks)
}

// Time returns the broker's time, by which records are stamped and expire. It does not follow a step
// of [Config.Wall] unless a majority of the cluster's clocks agrees.
func (h *Host) Time() time.Time { return h.time.Time() }

// Wall returns the time of day for tokens and for the deadlines of requests. In a cluster it is the
// time that the clocks agree on. On a single node it is [Config.Wall], which also issues the tokens.
func (h *Host) Wall() time.Time { return h.time.Wall() }

// ObserveClock counts the clock of a control-plane instance, which showed t during a request that
// has just ended. It reports whether most of the known clocks agree with this broker's wall clock.
func (h *Host) ObserveClock(instance string, t time.Time, roundTrip time.Duration) (confirmed bool) {
	return h.time.HearInstance(instance, t, roundTrip)
}

// awaitTime waits for [brokertime.Clock.HasTime] until ctx ends. A simulation cannot wait, and retries
// instead.
func (h *Host) awaitTime(ctx context.Context) {
	for h.stepped == nil && !h.time.HasTime() {
		if !wait.Sleep(ctx, brokertime.Poll) {
			return
		}
	}
}
