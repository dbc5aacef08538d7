// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"maps"
	"slices"

	"margay.dev/wire"
)

// LostObject is an object of a tiered stream that its store has lost, and whose records no broker has.
type LostObject struct {
	Shard    uint32
	Name     string // relative to the store's URL
	From, To uint64 // offsets of its records; To is exclusive
	Damaged  bool   // the store has other bytes under its name; otherwise it is missing
}

// LostObjects compares a tiered stream with its store, and returns the lost objects by shard and offset.
// It finds damage only if a reader has met it, or an object's size is wrong. It requires the manage grant,
// changes nothing, and fails if the store is not usable.
//
// If ctx has no deadline, [DefaultRequestTimeout] applies.
func (c *Client) LostObjects(ctx context.Context, stream string) ([]LostObject, error) {
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	info, err := c.lookup(ctx, stream)
	if err != nil {
		return nil, err
	}
	lost := make([][]LostObject, len(info.Shards))
	err = together(len(lost), func(i int) *Error {
		request := wire.FindLoss{Log: info.Log, Shard: uint32(i)}
		for page := (wire.Loss{More: true}); page.More; {
			if err := c.caller.call(ctx, &request, &page); err != nil {
				return err
			}
			for _, o := range page.Objects {
				lost[i] = append(lost[i], LostObject{Shard: request.Shard, Name: o.Name, From: o.From, To: o.To, Damaged: o.Damaged})
				request.After = o.Name
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return slices.Concat(lost...), nil
}

// AcceptLoss removes objects that [Client.LostObjects] has returned from a stream. Subscriptions
// then get a [GapAcceptedLoss] gap for their records, and groups count them as lost. It requires the manage
// grant. The brokers check each object again, and refuse one that is not lost with [ErrConflict].
//
// AcceptLoss is idempotent, and retries until ctx ends or for [DefaultRequestTimeout]. If the error's class
// is [Unknown], some objects may have been removed.
func (c *Client) AcceptLoss(ctx context.Context, stream string, objects []LostObject) error {
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	info, err := c.lookup(ctx, stream)
	if err != nil {
		return err
	}
	names := map[uint32][]string{}
	for _, o := range objects {
		names[o.Shard] = append(names[o.Shard], o.Name)
	}
	changed := false
	for _, shard := range slices.Sorted(maps.Keys(names)) {
		for page := range slices.Chunk(names[shard], wire.MaxLostObjects) {
			request := &wire.AcceptLoss{Log: info.Log, Shard: shard, Objects: page}
			err := c.caller.callAndNote(ctx, request, &wire.Done{}, func(*Error) { changed = true }) // an attempt may have succeeded
			if err != nil && changed {
				return err.WithClass(Unknown)
			}
			if err != nil {
				return err
			}
			changed = true
		}
	}
	return nil
}
