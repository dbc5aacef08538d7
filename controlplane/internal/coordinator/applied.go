// SPDX-License-Identifier: Apache-2.0

package coordinator

import "context"

// AwaitApplied waits, for a bounded time, until every live broker has applied version.
func (c *Coordinator) AwaitApplied(ctx context.Context, version uint64) { c.awaitApplied(ctx, version) }
