// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"bytes"
	"testing"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
)

func TestStoredConsumersFollowTheFormatVersion(t *testing.T) {
	withRig(t, func(r *rig) {
		stores := func(text string) (found bool) {
			r.cache.change(func() {
				for _, e := range r.cache.keys {
					found = found || bytes.Contains(e.Value, []byte(text))
				}
			})
			return found
		}
		r.format3.Store(true)
		first := r.consumer()
		if !stores(group.ReservedProtocol) || stores(`"consumers"`) {
			t.Error("below version 4, the group is not stored as a classic one")
		}
		r.format3.Store(false)
		r.failOver()
		second, code := r.beat(group.Identity{ID: "second"})
		r.code("join", code, errcode.None)
		if stores(group.ReservedProtocol) || !stores(`"consumers"`) {
			t.Error("at version 4, the group is still stored as a classic one")
		}
		r.failOver()
		for _, who := range []group.Identity{first, second} {
			_, code := r.beat(who)
			r.code("heartbeat of "+who.ID, code, errcode.None)
		}
	})
}
