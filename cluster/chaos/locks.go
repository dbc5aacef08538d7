// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"context"

	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

const lockCache = "chaos-locks"

// startLocks starts the clients that contend for locks.
func (l *load) startLocks(ctx context.Context, c *local.Cluster, seed uint64) error {
	if err := l.create(ctx, c, control.PresetCache, control.LogSpec{Name: lockCache}); err != nil {
		return err
	}
	l.locks = workload.StartLocks(workload.Config{Log: lockCache, Pause: 2 * pause, Seed: seed, Connect: l.alternate(seed)}, 2)
	l.workloads = append(l.workloads, namedWorkload{"locks", l.locks})
	return nil
}

// setClocksStep declares whether this round steps clocks. Its faults overlap, so the stepped clocks may
// be a majority, which expires a lock's key early.
func (l *load) setClocksStep(may bool) {
	if l.locks != nil {
		l.locks.SetClocksStep(may)
	}
}
