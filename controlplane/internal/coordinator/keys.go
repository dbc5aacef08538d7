// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
)

// keys serves [brokerapi.KeysPath].
func (c *Coordinator) keys(ctx context.Context, from caller, r brokerapi.KeysRequest) (out brokerapi.KeyChanges, err error) {
	// This instance may lag behind the one that sent those keys. It must not replace them with older ones.
	var known bool
	c.store.Cached(func(st *store.State) { known = st.Knows(r.Head) })
	if !known {
		if err := c.store.Refresh(ctx); err != nil {
			return out, err
		}
	}
	timeout := time.After(brokerapi.PollWait)
	for {
		changed := c.store.Changed()
		err := c.admit(ctx, from, func(st *store.State) { out = st.KeysSince(r.Head, r.NeedProviders) })
		if err != nil || out.Head != r.Head || r.NeedProviders {
			return out, err
		}
		select {
		case <-changed:
		case <-timeout:
			return out, nil
		case <-ctx.Done():
			return out, ctx.Err()
		}
	}
}
