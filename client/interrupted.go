// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"time"

	"margay.dev/wire/code"
)

// ErrInterrupted matches a [Status.Err] if the broker is reachable, and has reported that it cannot deliver
// at the moment, for example because the store of a tiered stream is down. The error's text has the cause.
// The subscription or consumer retries by itself.
var ErrInterrupted = errors.New("the broker has interrupted the delivery")

const (
	// interruptedCap is the longest pause of a subscription that is interrupted again and again.
	interruptedCap = 5 * time.Second
	// interruptedPause is the pause of a consumer whose shard is interrupted twice within interruptedCap.
	interruptedPause = 2 * time.Second
)

// endedByBroker returns the error of a frame that ends a delivery.
func endedByBroker(c code.Code, message string) *Error {
	if c != code.Unavailable {
		return code.New(c, "%s", message)
	}
	err := code.New(c, "%w", ErrInterrupted)
	err.Message = message
	return err
}

// pauseAfter returns how long the shard waits to rejoin after err. The caller holds Consumer.mu.
func (s *consumeShard) pauseAfter(err *Error) time.Duration {
	pause := max(s.wait.Next(), err.RetryAfter)
	if !errors.Is(err, ErrInterrupted) {
		return pause
	}
	// A single interruption may be a change of the leader, after which work should resume at once.
	if time.Since(s.interruptedAt) < interruptedCap {
		pause += interruptedPause
	}
	s.interruptedAt = time.Now()
	return pause
}
