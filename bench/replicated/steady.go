// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"time"

	"margay.dev/bench/internal/node"
	"margay.dev/cluster/load"
	"margay.dev/wire/control"
)

// steady times quorum publishes at a fixed rate while segments roll and retention deletes them.
func (b *bench) steady(ctx context.Context) (any, error) {
	const name, rate, size = "steady", 5000, 1024
	// A minute fills about 18 segments of 16 MiB, and other durations as many.
	segment := max(1<<20, int64(b.idle.Minutes()*(16<<20)))
	spec := control.LogSpec{Name: name, Replicas: new(3), SegmentBytes: &segment, MaxBytes: new(4 * segment)}
	if _, err := b.Control().Logs(control.PresetStream).Create(ctx, control.DefaultTenant, control.DefaultNamespace, spec); err != nil {
		return nil, err
	}
	if err := b.Settle(ctx, name); err != nil {
		return nil, err
	}
	n, err := node.New(b.Context())
	if err != nil {
		return nil, err
	}
	defer n.Close()
	r, err := n.Publish(ctx, b.transport, name, load.Spec{
		Workload: load.Latency, Rate: rate, Size: size, InFlight: rate, Duration: b.idle, Warmup: time.Second,
	})
	if err != nil {
		return nil, err
	}
	c, err := b.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	offsets, err := c.Offsets(ctx, name)
	if err != nil {
		return nil, err
	}
	r.System = "margay"
	return struct {
		*load.Result
		Deleted uint64 `json:"deleted_records"`
	}{r, offsets[0].Earliest}, nil
}
