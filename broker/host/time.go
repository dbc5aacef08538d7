// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/timekeeper"
)

const (
	// timePoll is how often a shard that waits for the broker's first time checks again.
	timePoll = 5 * time.Millisecond
	// minSleep is the shortest suspension of the machine that is told apart from a slow reading.
	minSleep = time.Second
)

// brokerTime feeds a [timekeeper.Keeper] with the broker's clocks. Reading the time takes no lock.
type brokerTime struct {
	origin, steadyOrigin time.Time // readings of Config.Clock and Config.Steady

	// Copies of the keeper's state.
	offset  atomic.Int64
	state   atomic.Uint32
	slewAt  atomic.Int64  // when a single node next compares its clocks
	wrong   atomic.Bool   // the wall clock differs from the time
	changed chan struct{} // receives a value when wrong changes

	mu     sync.Mutex // taken after Cluster.mu
	keeper *timekeeper.Keeper
	asleep time.Duration // Config.Boot minus Config.Clock, which rises while the machine is suspended
}

func (h *Host) startTime() {
	t, state := &h.time, timekeeper.Assumed
	if t.origin = h.cfg.Clock(); h.cfg.Steady != nil {
		t.steadyOrigin = h.cfg.Steady()
	}
	t.changed = make(chan struct{}, 1)
	if c := h.cfg.Cluster; c != nil {
		state, h.cfg.Boot, t.changed = timekeeper.Unknown, c.cfg.Boot, c.changed
	}
	if h.cfg.Boot != nil {
		t.asleep = h.cfg.Boot()
	}
	t.keeper = timekeeper.New(h.readClocks(t.origin), state)
	t.offset.Store(t.keeper.Offset())
	t.state.Store(uint32(state))
}

// readClocks completes a reading of Config.Clock.
func (h *Host) readClocks(clock time.Time) timekeeper.Now {
	now := timekeeper.Now{Wall: h.cfg.Wall().UnixMicro(), Interval: clock.Sub(h.time.origin).Microseconds()}
	if now.Steady = now.Interval; h.cfg.Steady != nil {
		now.Steady = h.cfg.Steady().Sub(h.time.steadyOrigin).Microseconds()
	}
	return now
}

// timesAt returns the broker's time and [Host.Wall] in Unix microseconds, given a fresh reading of
// Config.Clock.
func (h *Host) timesAt(clock time.Time) (t, wall int64) {
	now := h.readClocks(clock)
	if h.cfg.Cluster == nil && now.Interval >= h.time.slewAt.Load() {
		h.time.slewAt.Store(now.Interval + TickInterval.Microseconds())
		h.keepTime((*timekeeper.Keeper).Slew)
	}
	t = timekeeper.Time(now.Wall, now.Steady, h.time.offset.Load())
	if h.cfg.Cluster == nil {
		return t, now.Wall
	}
	return t, t
}

// Time returns the broker's time, by which records are stamped and expire. It does not follow a step
// of [Config.Wall] unless a majority of the cluster's clocks agrees.
func (h *Host) Time() time.Time {
	t, _ := h.timesAt(h.cfg.Clock())
	return time.UnixMicro(t)
}

// Wall returns the time of day for tokens and for the deadlines of requests. In a cluster it is the
// time that the clocks agree on. On a single node it is [Config.Wall], which also issues the tokens.
func (h *Host) Wall() time.Time {
	if h.cfg.Cluster == nil || timekeeper.State(h.time.state.Load()) == timekeeper.Unknown {
		return h.cfg.Wall()
	}
	return h.Time()
}

// keepTime runs one step of the keeper and publishes the result.
func (h *Host) keepTime(step func(*timekeeper.Keeper, timekeeper.Now)) {
	t := &h.time
	t.mu.Lock()
	now, slept := h.readTogether()
	if slept >= minSleep {
		t.keeper.Slept(now, slept.Microseconds())
	}
	step(t.keeper, now)
	t.offset.Store(t.keeper.Offset())
	state := t.keeper.State()
	was := timekeeper.State(t.state.Swap(uint32(state))) // after the offset, which it vouches for
	ahead := time.Duration(t.keeper.Error(now)) * time.Microsecond
	wrong := t.keeper.State() != timekeeper.Unknown && ahead.Abs() > timekeeper.Tolerance*time.Microsecond
	changed := t.wrong.Swap(wrong) != wrong
	t.mu.Unlock()
	h.logConfirmation(was, state)
	if !changed {
		return
	}
	if wrong {
		h.log.Warn("the wall clock differs from the broker's time and is not followed", "ahead", ahead.Round(TickInterval))
	} else {
		h.log.Info("the wall clock agrees with the broker's time again")
	}
	signal(t.changed)
}

// readTogether reads the clocks, again if the thread was held up between them. It also returns how
// long the machine was suspended since the last call. The caller holds brokerTime.mu.
func (h *Host) readTogether() (now timekeeper.Now, slept time.Duration) {
	t, asleep := &h.time, h.time.asleep
	for range 3 {
		clock := h.cfg.Clock()
		if now = h.readClocks(clock); h.cfg.Boot != nil {
			asleep = h.cfg.Boot() - clock.Sub(t.origin)
		}
		if h.cfg.Clock().Sub(clock) < time.Millisecond {
			break
		}
	}
	slept, t.asleep = asleep-t.asleep, asleep
	return now, slept
}

// clockError returns how far the wall clock is ahead of the broker's time, or zero if they agree.
func (h *Host) clockError() (ahead time.Duration) {
	h.keepTime(func(k *timekeeper.Keeper, now timekeeper.Now) {
		if e := k.Error(now); k.State() != timekeeper.Unknown && max(e, -e) > timekeeper.Tolerance {
			ahead = time.Duration(e) * time.Microsecond
		}
	})
	return ahead
}

// clockFault returns why the wall clock makes this broker unfit to lead, or "". The control plane
// recognizes the first three words.
func (h *Host) clockFault() string {
	if ahead := h.clockError(); ahead != 0 {
		return fmt.Sprintf("the clock differs from the cluster's time by %v", ahead.Round(TickInterval))
	}
	return ""
}

// hasTime reports whether a shard may start to lead. After a start, a broker in a cluster must first
// hear other clocks, which it waits for up to [timekeeper.Patience] from the first call.
func (h *Host) hasTime() (ok bool) {
	if timekeeper.State(h.time.state.Load()) != timekeeper.Unknown {
		return true
	}
	h.keepTime(func(k *timekeeper.Keeper, now timekeeper.Now) { ok = k.Need(now) })
	return ok
}

// awaitTime waits for [Host.hasTime] until ctx ends. A simulation cannot wait, and retries instead.
func (h *Host) awaitTime(ctx context.Context) {
	for h.stepped == nil && !h.hasTime() {
		if !sleep(ctx, timePoll) {
			return
		}
	}
}

// ObserveClock counts the clock of a control-plane instance, which showed t during a request that
// has just ended. It reports whether most of the known clocks agree with this broker's wall clock.
func (h *Host) ObserveClock(instance string, t time.Time, roundTrip time.Duration) (confirmed bool) {
	h.keepTime(func(k *timekeeper.Keeper, now timekeeper.Now) {
		k.Hear(now, "/"+instance, timekeeper.Reading{Wall: t.UnixMicro(), RoundTrip: roundTrip.Microseconds()})
		confirmed = k.Confirmed(now)
	})
	return confirmed
}

// clocksForPeer returns the wall clock, and the time if the cluster agrees on it.
func (h *Host) clocksForPeer() (wall, agreed int64) {
	isAgreed := timekeeper.State(h.time.state.Load()) == timekeeper.Agreed
	now := h.readClocks(h.cfg.Clock())
	if isAgreed {
		agreed = timekeeper.Time(now.Wall, now.Steady, h.time.offset.Load())
	}
	return now.Wall, agreed
}

// hearPeer counts the clocks that a peer returned for a request that was sent at a steady time.
func (h *Host) hearPeer(node string, wall, agreed, sent int64) {
	h.keepTime(func(k *timekeeper.Keeper, now timekeeper.Now) {
		k.Hear(now, node, timekeeper.Reading{Wall: wall, Agreed: agreed, RoundTrip: now.Steady - sent, Peer: true})
	})
}

// reviewTime follows the majority of the clocks. The caller holds Cluster.mu.
func (c *Cluster) reviewTime() {
	c.host.keepTime(func(k *timekeeper.Keeper, now timekeeper.Now) { k.Review(now, c.peers.Len()) })
}
