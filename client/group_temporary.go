// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Each shard deletes a temporary group by itself, so for a while the group may remain in only some. A client
// that then needs the group creates it in the others again, with the id and settings of that remainder. Another
// id would conflict with it, and deleting it could end a consumer that is still connected.

// Permanent, as [GroupConfig.DeleteAfter], makes a temporary group permanent.
const Permanent time.Duration = -1

// adoptRemainder makes the creation of a temporary group complete an earlier one of that name, if any shard
// still has that.
func (c *command) adoptRemainder(create *wire.GroupCommand) *Error {
	if !create.Settings.Temporary() || len(c.r.lanes) == 1 {
		return nil
	}
	have, err := c.g.remainder(c.ctx, c.r.info.Log, len(c.r.lanes))
	if have == nil {
		return err
	}
	create.GroupID, create.Settings = have.ID, have.Settings
	return nil
}

// remainder returns the group's state in the first shard that has it as a temporary group. If there is none, it
// returns nil, with the error of any shard that did not respond.
func (g *Group) remainder(ctx context.Context, log batch.LogID, shards int) (*wire.GroupInfo, *Error) {
	states, failures := make([]*wire.GroupInfo, shards), make([]*Error, shards)
	_ = together(shards, func(i int) *Error {
		states[i], failures[i] = g.q.groupState(ctx, log, uint32(i), g.name)
		return nil // one shard's failure must not end the other queries
	})
	var failure *Error
	for i, state := range states {
		switch {
		case failures[i] == nil && state.Settings.Temporary():
			return state, nil
		case failures[i] != nil && failures[i].Code != code.NotFound:
			failure = cmp.Or(failure, failures[i])
		}
	}
	return nil, failure
}
