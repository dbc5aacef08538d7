// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"

	"margay.dev/wire/control"
)

// Conditions returns a warning for each lasting state in which a shard that the broker leads refuses requests, or
// has lost records. It wakes no idle shard, and waits only briefly for a busy one.
func (b *Broker) Conditions(ctx context.Context) []control.StatusWarning {
	return b.usage.Warnings(ctx)
}
