// SPDX-License-Identifier: Apache-2.0

package client

import (
	"time"
	"unicode/utf8"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

const (
	// DefaultMaxInFlight is the default for [MaxInFlight].
	DefaultMaxInFlight = 256
	// DefaultConsumeBuffer is the default for [ConsumeBuffer], in bytes.
	DefaultConsumeBuffer = 16 << 20
)

// ConsumeOption configures a [Consumer].
type ConsumeOption interface{ applyConsume(c *consumeConfig) }

type consumeConfig struct {
	maxInFlight int
	name        string
	mustExist   bool
	ensure      *GroupConfig // see [EnsureGroup]
	concurrency int
	declared    bool // [Concurrency] was given
	buffer      int64
	mergeAfter  time.Duration
	timeLimit   time.Duration // time limit of a call in Handle; zero for none
	grace       time.Duration // see [GracePeriod]
	deferStarts bool          // see [hook.DeferStarts]
	startWindow int           // the argument of [hook.DeferStarts]
	onStatus    func(Status)
	onDeclined  func() // set if suspects are declined
}

func defaultConsumeConfig() consumeConfig {
	return consumeConfig{
		maxInFlight: DefaultMaxInFlight, concurrency: 1, buffer: DefaultConsumeBuffer, mergeAfter: mergeAfter,
		grace: DefaultGracePeriod,
	}
}

type consumeOption func(c *consumeConfig)

func (o consumeOption) applyConsume(c *consumeConfig) { o(c) }

// MaxInFlight limits the consumer's unsettled messages across all shards, including prefetched
// ones. A higher limit gives more throughput; a lower one spreads long jobs more evenly over
// consumers. The default is [DefaultMaxInFlight]. [Queue.Work] raises it to the [Concurrency].
//
// In a cluster, the limit is divided among the brokers that lead the queue's shards, but each may
// deliver at least [Concurrency] messages. The total can then exceed the limit. The surplus is
// released if the application holds the limit and stops reading for 100 ms.
func MaxInFlight(n int) ConsumeOption {
	return consumeOption(func(c *consumeConfig) { c.maxInFlight = n })
}

// ConsumerName sets the name shown in [GroupInfo], up to 64 bytes. The default is none.
func ConsumerName(name string) ConsumeOption {
	return consumeOption(func(c *consumeConfig) { c.name = name })
}

// MustExist makes [Queue.Consume] return [ErrNotFound] instead of creating a missing group.
func MustExist() ConsumeOption { return consumeOption(func(c *consumeConfig) { c.mustExist = true }) }

// Concurrency sets how many jobs [Queue.Work] runs at once. The default is 1.
//
// For [Queue.Consume], it declares how many messages the application processes at once.
// [Consumer.Handle] sets it automatically; concurrent iterations, and loops that collect a batch, do not. The
// consumer has the start of so many messages recorded at once. If the process dies or stalls, each
// of those uses an attempt.
//
// If the group has a throttle, the consumer prefetches nothing. It holds at most n messages, and fetches a further one
// only when an iteration waits for it, which takes a round trip.
func Concurrency(n int) ConsumeOption {
	return consumeOption(func(c *consumeConfig) { c.concurrency, c.declared = n, true })
}

// ConsumeBuffer limits the bytes of prefetched messages. Each broker may exceed it by one batch. The
// default is [DefaultConsumeBuffer]. Within the limit, the consumer prefetches about as much as the
// application settles in a quarter of the ack wait, and at first 256 KiB.
func ConsumeBuffer(bytes int64) ConsumeOption {
	return consumeOption(func(c *consumeConfig) { c.buffer = bytes })
}

func (o statusOption) applyConsume(c *consumeConfig) { c.onStatus = o }

func (c *consumeConfig) check(queue, group string) *Error {
	fail := func(format string, args ...any) *Error {
		return code.New(code.BadRequest, "consume "+queue+": "+format, args...)
	}
	switch {
	case c.maxInFlight < 1 || c.maxInFlight > wire.MaxInFlight:
		return fail("%d messages in flight: want 1 to %d", c.maxInFlight, wire.MaxInFlight)
	case c.concurrency < 1:
		return fail("a concurrency of %d: want at least 1", c.concurrency)
	case c.startWindow < 0:
		return fail("a start window of %d: want at least 0", c.startWindow)
	case c.timeLimit < 0:
		return fail("the time limit %v is negative", c.timeLimit)
	case c.grace <= 0:
		return fail("a grace period of %v: want a positive time", c.grace)
	case c.mustExist && c.ensure != nil:
		return fail("MustExist cannot be combined with EnsureGroup")
	case c.buffer < 1:
		return fail("a buffer of %d bytes: want at least 1", c.buffer)
	case len(c.name) > wire.MaxName || !utf8.ValidString(c.name):
		return fail("the consumer's name %.80q: want UTF-8 of at most %d bytes", c.name, wire.MaxName)
	}
	return checkGroup(queue, group)
}

// checkGroup validates a group name.
func checkGroup(queue, group string) *Error {
	if !wire.ValidName(group) {
		return code.New(code.BadRequest, "invalid group name %.80q for %s: want %s", group, queue, wire.NameRule)
	}
	return nil
}
