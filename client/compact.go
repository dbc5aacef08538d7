// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Compact begins or continues the compaction with an id in each shard of a log, and returns their progress. A shard
// whose leader does not respond before ctx ends counts as running. Applications call the admin client's Compact.
func (hook) Compact(ctx context.Context, c *Client, name string, id uint64) (batch.LogID, []wire.Compaction, error) {
	info, err := c.lookup(ctx, name)
	if err != nil {
		return batch.LogID{}, nil, err
	}
	shards := make([]wire.Compaction, len(info.Shards))
	err = inWaves(len(shards), func(i int) *Error {
		switch err := c.caller.call(ctx, &wire.Compact{Log: info.Log, Shard: uint32(i), ID: id}, &shards[i]); {
		case err == nil:
		case err.Code == code.Unsupported:
			return code.New(code.Unsupported, "compact shard %d: its leader runs an earlier release: upgrade all brokers first", i)
		case err.Class == Fatal:
			return err.InLog(name)
		default:
			shards[i] = wire.Compaction{Reason: "it has no leader that serves requests"}
		}
		return nil
	})
	return info.Log, shards, orNil(err)
}
