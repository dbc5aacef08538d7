// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"time"

	"margay.dev/broker/internal/brokertime"
	"margay.dev/wire/wait"
)

// This file connects package [brokertime] to the host.

func newBrokerTime(cfg *Config) *brokertime.Clock {
	clocks := brokertime.Config{Wall: cfg.Wall, Interval: cfg.Clock, Steady: cfg.Steady, Boot: cfg.Boot, Logger: cfg.Logger}
	if c := cfg.Cluster; c != nil {
		clocks.InCluster = true
		clocks.Boot = c.cfg.Boot
		clocks.Changed = c.changed // the heartbeat reports a wrong clock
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

// Now returns the shard's time in Unix microseconds, by which records are stamped and expire. It is
// never below the last append time, and never decreases while the shard is open.
func (s *Shard) Now() int64 { return s.clock.Now() }

// Skew returns how far the shard's time is ahead of [Host.Wall]. It is zero unless that time was set
// back or is behind an earlier leader's. It is negative if a single node's clock was set forward, or
// while no other clock confirms a broker's.
func (s *Shard) Skew() time.Duration { return s.clock.Skew() }
