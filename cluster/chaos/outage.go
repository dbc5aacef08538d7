// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"margay.dev/cluster/local"
)

// This file runs rounds during an outage of the control plane, and checks that the brokers fail over
// and recover without it.

const controlPlane = "controlplane"

// drawOutage returns the faults that precede a round and outlast it, if any. One in three rounds
// that need no control plane loses all its instances, or Postgres, or both, as far as deck has them.
func drawOutage(rng *rand.Rand, deck []kind, r round) (outage []kind) {
	if during := r.kinds[0].during; during != nil {
		return during
	}
	if rng.IntN(3) > 0 || slices.ContainsFunc(r.kinds, func(k kind) bool { return !k.offline }) {
		return nil
	}
	for _, k := range deck {
		switch k.name {
		case controlPlane:
			outage = append(outage, kind{name: k.name, inject: target.killAllControlPlanes, outage: true})
		case local.Postgres:
			outage = append(outage, k)
		}
	}
	if len(outage) > 1 {
		return pick(rng, [][]kind{outage, outage[:1], outage[1:]})
	}
	return outage
}

func (t target) killAllControlPlanes(ctx context.Context) (string, error) {
	return strings.Join(t.ControlPlanes(), ", ") + " killed", t.Kill(ctx, t.ControlPlanes()...)
}

// mustServe reports whether the round includes an outage and leaves every shard a majority that
// clients reach.
func (r round) mustServe() bool {
	others := slices.DeleteFunc(slices.Clone(r.kinds), func(k kind) bool { return k.outage })
	return len(others) < len(r.outage)+len(r.kinds) && (len(others) == 0 || (len(others) == 1 && !others[0].alone && !others[0].blocksClients))
}

// outlast waits for progress while the round's faults last. If an outage preceded them, it then ends
// them and waits for progress again. It leaves out the user's program, which may need the control
// plane or use logs with one copy.
func (r *run) outlast(ctx context.Context, next round) error {
	builtIn := r.load.builtInOnly()
	if next.mustServe() {
		if err := builtIn.progress(ctx); err != nil {
			return fmt.Errorf("no progress without the control plane: %w", err)
		}
	}
	if len(next.outage) == 0 {
		return nil
	}
	c := r.cluster
	if err := c.Crashes(); err != nil { // before the process starts again
		return err
	}
	if err := errors.Join(heal(ctx, c), c.Start(ctx, c.Brokers()...)); err != nil {
		return fmt.Errorf("restart without the control plane: %w", err)
	}
	if err := builtIn.progress(ctx); err != nil {
		return fmt.Errorf("no progress after the brokers returned without the control plane: %w", err)
	}
	return nil
}
