// SPDX-License-Identifier: Apache-2.0

package queue

import (
	"context"

	"margay.dev/broker/group"
	"margay.dev/wire/code"
)

// Rehearse calls [group.View.Rehearse] on the shard's loop.
func Rehearse(ctx context.Context, s Shard, x *group.Command) (stores bool, _ error) {
	var refused *code.Error
	// The look may run after inspect has failed, so its results are read only after a success.
	var would bool
	if err := inspect(ctx, s, func(v *group.View) { would, refused = v.Rehearse(x) }); err != nil {
		return false, err
	}
	if refused != nil {
		return false, refused
	}
	return would, nil
}
