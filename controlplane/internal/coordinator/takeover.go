// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	// lateHeartbeat is how long after a process's death its last heartbeat may still arrive.
	lateHeartbeat = time.Second
	// takeoverWait bounds one request's wait for the registered process to fall silent. It is below
	// the broker's timeout for the request.
	takeoverWait = brokerapi.HeartbeatLife + 500*time.Millisecond
	takeoverPoll = 50 * time.Millisecond
)

// awaitTakeover holds back a registration that would mark a broker's copies as lost, until the
// process that it replaces is gone. If that process keeps sending heartbeats, the caller is refused.
func (c *Coordinator) awaitTakeover(ctx context.Context, from caller, replaces string) error {
	if replaces == "" {
		return nil
	}
	if err := c.store.Refresh(ctx); err != nil {
		return err
	}
	for began := time.Now(); ; wait.Sleep(ctx, takeoverPoll) {
		all, mayRun := c.fleet(), false
		c.store.Cached(func(st *store.State) { mayRun = c.displaces(st, all, from, replaces) })
		switch last := all[from.node]; {
		case !mayRun:
			return nil
		case last.Incarnation.StartID == replaces && !last.Stopping && last.received.Sub(began) > lateHeartbeat:
			c.log.Error("refused a second process with the name of a running broker", "node", from.node)
			return refusalError(brokerapi.Superseded)
		case time.Since(began) > takeoverWait || ctx.Err() != nil:
			return code.New(code.Unavailable, "another process named %s may still be running: stop it, or use another name", from.node)
		}
	}
}

// displaces reports whether the caller would take the name of a process that may still be running
// on another data directory.
func (c *Coordinator) displaces(st *store.State, all fleet, from caller, replaces string) bool {
	old, ok := st.Nodes[from.node]
	if !ok || old.Incarnation.StartID != replaces || from.incarnation.Continues(old.Incarnation) {
		return false
	}
	live := all.live(st)
	if _, up := live[from.node]; up || c.expected(old) {
		return true
	}
	// It may be cut off from this instance only. The peers' word does not count if the caller has the
	// same disk id, because they may take the caller for the registered process.
	return len(live) > 0 && !live.suspects()[from.node] && from.incarnation.Disk != old.Incarnation.Disk
}
