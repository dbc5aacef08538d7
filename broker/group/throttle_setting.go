// SPDX-License-Identifier: Apache-2.0

package group

import (
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// storedThrottle returns the stored form of a request's [batch.GroupSettings.Throttle]. An empty one is not
// stored, so that a group without a throttle has only one form.
func storedThrottle(t *batch.Throttle) *batch.Throttle {
	if t.IsZero() {
		return nil
	}
	return t
}

// checkDivisible refuses a new max_running that would leave a shard without a slot. current is the group's
// throttle, or nil. Its max_running stays valid if the stream has outgrown it, so that clients can still declare,
// copy and update the group.
func (x *Command) checkDivisible(wanted, current *batch.Throttle) *code.Error {
	if wanted == nil {
		return nil
	}
	n := wanted.Group.MaxRunning
	if n == 0 || n >= x.MinRunning {
		return nil
	}
	if current != nil && current.Group.MaxRunning == n {
		return nil
	}
	return code.New(code.BadRequest, "group %q: throttle's max_running of %d is divided among the log's %d shards, so it must be at least %[3]d: "+
		"raise it, or use a log with fewer shards", x.Name, n, x.MinRunning)
}
