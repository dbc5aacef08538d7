// SPDX-License-Identifier: Apache-2.0

package tiercheck

import (
	"context"
	"time"

	"margay.dev/storage/tier"
	"margay.dev/wire/wait"
)

const (
	// presencePoll is how soon the presence object follows the first tiered log, or the deletion of the last.
	presencePoll = time.Second
	// presenceRetry is the pause after a failure. It leaves time for further attempts while a new owner waits.
	presenceRetry = 3 * time.Second
	// leaveTimeout bounds the time by which a silent store delays the broker's stop.
	leaveTimeout = time.Second
)

// KeepPresence shows in the store that this broker runs, while logs are tiered and until ctx ends. A
// restore then does not take the store by mistake. It reports no failure: [Checker.Problem] and the
// uploads meet the same ones.
func (c *Checker) KeepPresence(ctx context.Context) {
	var due time.Time // when the next visit to the store is due; zero while no presence object may exist
	for wait.Sleep(ctx, presencePoll) {
		inUse := c.cfg.InUse()
		switch {
		case inUse && !time.Now().Before(due):
			due = time.Now().Add(c.showPresence(ctx))
		case !inUse && !due.IsZero():
			c.endPresence(ctx)
			due = time.Time{}
		}
	}
	if !due.IsZero() {
		c.endPresence(ctx)
	}
}

// showPresence returns the pause until its next call.
func (c *Checker) showPresence(ctx context.Context) time.Duration {
	owner, known := c.cfg.Owner()
	if !known {
		return presencePoll
	}
	ctx, cancel := context.WithTimeout(ctx, tier.PresenceInterval)
	defer cancel()
	if err := tier.ShowPresence(ctx, c.cfg.Store, owner, c.cfg.Node); err != nil {
		return presenceRetry
	}
	return tier.PresenceInterval
}

func (c *Checker) endPresence(ctx context.Context) {
	owner, known := c.cfg.Owner()
	if !known {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveTimeout)
	defer cancel()
	_ = tier.EndPresence(ctx, c.cfg.Store, owner, c.cfg.Node) // an object that stays only delays a restore
}
