// SPDX-License-Identifier: Apache-2.0

// Package brokertime reads a broker's clocks and provides the time by which records are stamped and
// expire. Package [timekeeper] has the rules; this package feeds it and publishes the result.
//
//   - [Clock] is the broker's time. It does not follow a step of the wall clock unless most clocks of
//     the cluster agree.
//   - [ShardClock] is one shard's time, which follows the broker's but never goes back.
//   - [File] keeps a single node's time across a restart.
//   - [BootClock] times the leases.
package brokertime

import (
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/clock/timekeeper"
	"margay.dev/wire/wait"
)

const (
	// Poll is how often a caller that waits for [Clock.HasTime] should check again.
	Poll = 5 * time.Millisecond

	// minSleep is the shortest suspension of the machine that is told apart from a slow reading.
	minSleep = time.Second
	// slewEvery is how often a single node compares its clocks.
	slewEvery = 100 * time.Millisecond
	// shownPrecision is the precision of a clock's error in messages.
	shownPrecision = 100 * time.Millisecond
	tolerance      = timekeeper.Tolerance * time.Microsecond
)

// Config configures a [Clock].
type Config struct {
	Wall     func() time.Time
	Interval func() time.Time     // measures intervals
	Steady   func() time.Time     // the clock that advances the broker's time; default Interval
	Boot     func() time.Duration // counts while the machine is suspended; optional
	Logger   *slog.Logger
	// InCluster means that the broker starts without a time, and compares its clock with others.
	InCluster bool
	// Changed receives a value when [Clock.Wrong] changes. It must have a buffer. A single node leaves it
	// nil, because its [File] waits for those changes.
	Changed chan struct{}
}

// Clock is a broker's time. It is safe for concurrent use. Reading the time takes no lock, except that
// a single node takes one every slewEvery. It calls nothing but the clocks and the logger, so any other
// lock may be held.
type Clock struct {
	cfg                  Config
	origin, steadyOrigin time.Time // first readings of Config.Interval and Config.Steady

	// Copies of the keeper's state.
	offset atomic.Int64
	state  atomic.Uint32
	wrong  atomic.Bool // the wall clock differs from the time

	slewAt atomic.Int64 // when a single node next compares its clocks

	mu     sync.Mutex
	keeper *timekeeper.Keeper
	asleep time.Duration // Config.Boot minus Config.Interval, which rises while the machine is suspended
}

// New returns a clock that starts at the wall clock.
func New(cfg Config) *Clock {
	if cfg.Changed == nil {
		cfg.Changed = make(chan struct{}, 1)
	}
	c := &Clock{cfg: cfg, origin: cfg.Interval()}
	if cfg.Steady != nil {
		c.steadyOrigin = cfg.Steady()
	}
	if cfg.Boot != nil {
		c.asleep = cfg.Boot()
	}
	state := timekeeper.Assumed // a single node has no other clock to wait for
	if cfg.InCluster {
		state = timekeeper.Unknown
	}
	c.keeper = timekeeper.New(c.read(c.origin), state)
	c.offset.Store(c.keeper.Offset())
	c.state.Store(uint32(state))
	return c
}

func (c *Clock) is(state timekeeper.State) bool { return timekeeper.State(c.state.Load()) == state }

// read completes a reading of Config.Interval.
func (c *Clock) read(interval time.Time) timekeeper.Now {
	now := timekeeper.Now{Wall: c.cfg.Wall().UnixMicro(), Interval: interval.Sub(c.origin).Microseconds()}
	now.Steady = now.Interval
	if c.cfg.Steady != nil {
		now.Steady = c.cfg.Steady().Sub(c.steadyOrigin).Microseconds()
	}
	return now
}

// timesAt returns [Clock.Time] and [Clock.Wall] in Unix microseconds, given a fresh reading of
// Config.Interval.
func (c *Clock) timesAt(interval time.Time) (t, wall int64) {
	now := c.read(interval)
	// A single node has no tick, so its readers drive the keeper.
	if !c.cfg.InCluster && now.Interval >= c.slewAt.Load() {
		c.slewAt.Store(now.Interval + slewEvery.Microseconds())
		c.step((*timekeeper.Keeper).Slew)
	}
	t = timekeeper.Time(now.Wall, now.Steady, c.offset.Load())
	if c.cfg.InCluster {
		return t, t
	}
	return t, now.Wall
}

// Time returns the broker's time, by which records are stamped and expire.
func (c *Clock) Time() time.Time {
	t, _ := c.timesAt(c.cfg.Interval())
	return time.UnixMicro(t)
}

// Wall returns the time of day for tokens and for the deadlines of requests. In a cluster it is the
// time that the clocks agree on. On a single node it is the wall clock, which also issues the tokens.
func (c *Clock) Wall() time.Time {
	if !c.cfg.InCluster || !c.Known() {
		return c.cfg.Wall()
	}
	return c.Time()
}

// Known reports whether the broker has a time. Unlike [Clock.HasTime], it does not start the wait
// after which the broker settles for one.
func (c *Clock) Known() bool { return !c.is(timekeeper.Unknown) }

// Unconfirmed reports whether the broker's time must not be followed, because it is in a cluster and
// has heard no other clock.
func (c *Clock) Unconfirmed() bool { return c.is(timekeeper.Unconfirmed) }

// Wrong reports whether the wall clock differed from the time when they were last compared.
func (c *Clock) Wrong() bool { return c.wrong.Load() }

// HasTime reports whether a shard may start to lead. After a start, a broker in a cluster must first
// hear other clocks, which it waits for up to [timekeeper.Patience] from the first call.
func (c *Clock) HasTime() (ok bool) {
	if c.Known() {
		return true
	}
	c.step(func(k *timekeeper.Keeper, now timekeeper.Now) { ok = k.Need(now) })
	return ok
}

// WallAhead returns how far the wall clock is ahead of the broker's time, or zero if they agree.
func (c *Clock) WallAhead() time.Duration {
	return c.step(func(*timekeeper.Keeper, timekeeper.Now) {})
}

// Fault returns why the wall clock makes this broker unfit to lead, or "". The control plane
// recognizes the first three words.
func (c *Clock) Fault() string {
	if ahead := c.WallAhead(); ahead != 0 {
		return fmt.Sprintf("the clock differs from the cluster's time by %v", ahead.Round(shownPrecision))
	}
	return ""
}

// Steady returns the steady clock in microseconds, for the argument sent of [Clock.HearPeer].
func (c *Clock) Steady() int64 { return c.read(c.cfg.Interval()).Steady }

// ForPeer returns the wall clock in Unix microseconds, and the time if the cluster agrees on it.
func (c *Clock) ForPeer() (wall, agreed int64) {
	isAgreed := c.is(timekeeper.Agreed) // before the offset, which it vouches for
	now := c.read(c.cfg.Interval())
	if isAgreed {
		agreed = timekeeper.Time(now.Wall, now.Steady, c.offset.Load())
	}
	return now.Wall, agreed
}

// HearPeer counts a peer's [Clock.ForPeer], which has just arrived for a request made at sent.
func (c *Clock) HearPeer(node string, wall, agreed, sent int64) {
	c.step(func(k *timekeeper.Keeper, now timekeeper.Now) {
		k.Hear(now, node, timekeeper.Reading{Wall: wall, Agreed: agreed, RoundTrip: now.Steady - sent, Peer: true})
	})
}

// HearInstance counts the clock of a control-plane instance, which showed t during a request that has
// just ended. It reports whether most of the known clocks agree with this broker's wall clock.
func (c *Clock) HearInstance(instance string, t time.Time, roundTrip time.Duration) (confirmed bool) {
	source := "/" + instance // so that it does not replace the reading of a broker with the same name
	c.step(func(k *timekeeper.Keeper, now timekeeper.Now) {
		k.Hear(now, source, timekeeper.Reading{Wall: t.UnixMicro(), RoundTrip: roundTrip.Microseconds()})
		confirmed = k.Confirmed(now)
	})
	return confirmed
}

// Review follows the majority of the clocks. peers is the number of other registered brokers, heard
// or not. A broker in a cluster calls it periodically.
func (c *Clock) Review(peers int) {
	c.step(func(k *timekeeper.Keeper, now timekeeper.Now) { k.Review(now, peers) })
}

// step runs one step of the keeper, publishes the result, and returns [Clock.WallAhead].
func (c *Clock) step(step func(*timekeeper.Keeper, timekeeper.Now)) (ahead time.Duration) {
	c.mu.Lock()
	now, slept := c.readTogether()
	if slept >= minSleep {
		c.keeper.Slept(now, slept.Microseconds())
	}
	step(c.keeper, now)
	c.offset.Store(c.keeper.Offset())
	state := c.keeper.State()
	was := timekeeper.State(c.state.Swap(uint32(state))) // after the offset, which it vouches for
	ahead = time.Duration(c.keeper.Error(now)) * time.Microsecond
	if state == timekeeper.Unknown || ahead.Abs() <= tolerance {
		ahead = 0
	}
	wrong := ahead != 0
	wasWrong := c.wrong.Swap(wrong)
	c.mu.Unlock() // the logger may block

	c.logConfirmation(was, state)
	if wrong != wasWrong {
		c.reportWrong(ahead)
	}
	return ahead
}

// readTogether reads the clocks, again if the thread was held up between them. It also returns how
// long the machine was suspended since the last call. The caller holds mu.
func (c *Clock) readTogether() (now timekeeper.Now, slept time.Duration) {
	asleep := c.asleep
	for range 3 {
		interval := c.cfg.Interval()
		now = c.read(interval)
		if c.cfg.Boot != nil {
			asleep = c.cfg.Boot() - interval.Sub(c.origin)
		}
		if c.cfg.Interval().Sub(interval) < time.Millisecond {
			break
		}
	}
	slept = asleep - c.asleep
	c.asleep = asleep
	return now, slept
}

func (c *Clock) reportWrong(ahead time.Duration) {
	if ahead != 0 {
		c.cfg.Logger.Warn("the wall clock differs from the broker's time and is not followed", "ahead", ahead.Round(shownPrecision))
	} else {
		c.cfg.Logger.Info("the wall clock agrees with the broker's time again")
	}
	wait.Signal(c.cfg.Changed)
}

func (c *Clock) logConfirmation(was, is timekeeper.State) {
	switch {
	case was == is:
	case is == timekeeper.Unconfirmed:
		c.cfg.Logger.Warn("no other broker or control plane instance confirms this clock; " +
			"until one does, shards count on from their last append and records with a delay or a TTL wait")
	case was == timekeeper.Unconfirmed:
		c.cfg.Logger.Info("another clock has been heard; shards follow the broker's time")
	}
}
