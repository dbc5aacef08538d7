// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"context"
	"errors"
	"fmt"

	"margay.dev/storage/tier"
)

// This file passes a store to the restored cluster.

// checkOwnerStopped returns an error if the restore would take the store from a running cluster.
func (to *Target) checkOwnerStopped(ctx context.Context) error {
	if !to.ClaimStore || to.ForceClaim {
		return nil
	}
	err := request(ctx, 0, func(ctx context.Context) error {
		return tier.AwaitOwnerStopped(ctx, to.Store, func() {
			to.warn("the owner of %s has not stopped cleanly; waiting up to %v to see whether it still runs", to.Store, tier.PresenceWait)
		})
	})
	if errors.Is(err, tier.ErrOwnerRunning) {
		return fmt.Errorf("%w, and the restored cluster would delete objects that it needs: stop it, use another store, or add --force-claim", err)
	}
	return err
}

// claimStore ends a restore that has succeeded, so it can only warn.
func (b *Backup) claimStore(ctx context.Context, to *Target, owner tier.Owner) {
	const remedy = "The restored cluster uploads and deletes nothing there until you run `margay tier claim --force`."
	switch {
	case to.Store == nil:
	case to.ClaimStore:
		if err := to.claim(ctx, owner); err != nil {
			to.warn("%v. %s", err, remedy)
		}
	case b.Tiered():
		to.warn("%s keeps its owner, which may delete objects if it still runs. %s", to.Store, remedy)
	}
}

func (to *Target) claim(ctx context.Context, owner tier.Owner) error {
	// The copying may have taken hours, in which the owner could start again.
	if err := to.checkOwnerStopped(ctx); err != nil {
		return err
	}
	previous, unknown := to.storeOwner(ctx)
	err := request(ctx, 0, func(ctx context.Context) error { return tier.Claim(ctx, to.Store, owner) })
	if err == nil && unknown == nil {
		to.warn("took %s from %s, which must stay stopped: the restored cluster may delete any of its objects", to.Store, previous)
	}
	return err
}

func (to *Target) storeOwner(ctx context.Context) (owner tier.Owner, err error) {
	err = request(ctx, 0, func(ctx context.Context) (err error) {
		owner, err = tier.ReadOwner(ctx, to.Store)
		return err
	})
	return owner, err
}
