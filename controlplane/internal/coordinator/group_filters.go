// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
)

func (c *Coordinator) enableGroupFilters(ctx context.Context, from caller, _ struct{}) (struct{}, error) {
	err := c.admit(ctx, from, func(*store.State) {})
	if err == nil {
		err = c.EnableGroupFilters(ctx)
	}
	return struct{}{}, err
}

// EnableGroupFilters is [Coordinator.NeedFormat] for the first consumer group that has a filter.
func (c *Coordinator) EnableGroupFilters(ctx context.Context) error {
	return c.NeedFormat(ctx, control.FormatGroupFilters, "a group's filter")
}
