// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"context"

	"margay.dev/wire"
)

// FindLoss returns a page of the objects that the store has lost, and whose segments have left the disks.
// It continues after the given name. It finds damage only if a reader has met it, or the size is wrong.
func (s *Shard) FindLoss(ctx context.Context, after string) (*wire.Loss, error) {
	return s.uploads.FindLoss(ctx, after, s.log.Archive.Cache.Damaged())
}

// AcceptLoss checks that the named objects are lost, and removes them from the manifest. It returns once
// that has committed. It can be repeated.
func (s *Shard) AcceptLoss(ctx context.Context, objects []string) error {
	return s.uploads.AcceptLoss(ctx, objects)
}
