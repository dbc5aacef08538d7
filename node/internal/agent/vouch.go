// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"slices"
	"time"
)

// CatalogVouched reports whether the broker has applied a catalog that an instance recently reported
// as current. If so, the control plane waits for this broker before it confirms a deletion. Unlike
// [Agent.CatalogCurrent], it stays true while a change is in flight, unless that takes long. It does
// not block.
func (a *Agent) CatalogVouched() bool {
	return slices.ContainsFunc(a.instances(), func(in *instance) bool {
		c := in.vouched.Load()
		return c != nil && time.Since(c.sent) < contactLife
	})
}

// vouch records a heartbeat that the instance accepted, if the broker has applied the version that was
// current then. An instance without its database cannot know that version.
func (in *instance) vouch(c *contact, applied uint64) {
	if c.version <= applied && !c.stale {
		in.vouched.Store(c)
	}
}
