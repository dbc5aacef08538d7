// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"margay.dev/storage/vfs"
	"margay.dev/wire/code"
)

// CatchUp follows the primary until the copy durably has all that was committed before the call. It
// deletes no log. It fails with [ErrDiverged], or if no missing part advances for the source's Wait.
func (d *Dir) CatchUp(ctx context.Context, o Options) error { return d.catchUp(ctx, o, false) }

// Verify is like [Dir.CatchUp], and also reads every segment and object at full speed. It keeps following
// meanwhile. Damage stops its shard, so the error is [ErrDiverged].
func (d *Dir) Verify(ctx context.Context, o Options) error { return d.catchUp(ctx, o, true) }

func (d *Dir) catchUp(ctx context.Context, o Options, verify bool) error {
	now := time.Now()
	g := &goal{asOf: now, verify: verify, patience: cmp.Or(o.Source.Wait, time.Minute), progressed: now}
	err := d.follow(ctx, o, g)
	return cmp.Or(err, ctx.Err())
}

// goal is the condition that ends a follower's run.
type goal struct {
	asOf     time.Time
	verify   bool
	patience time.Duration

	position   uint64    // the latest result of [goal.measure]
	progressed time.Time // when that last changed
}

// reached is called after each commit.
func (g *goal) reached(f *follower, now time.Time) (bool, error) {
	s := f.State()
	missing, err := s.missingAt(g.asOf)
	if err != nil {
		return false, err
	}
	if missing == "" && len(f.fetches.needy) > 0 {
		missing = "objects of tiered streams are missing"
	}
	if position := g.measure(f, &s); position != g.position || missing == "" {
		g.position, g.progressed = position, now
	}
	if now.Sub(g.progressed) > g.patience {
		if s.Full {
			return false, fmt.Errorf("the standby cannot catch up: %w", vfs.ErrFull)
		}
		return false, code.New(code.Unavailable, "the standby cannot catch up: %s", missing)
	}
	verified := f.ledger.Verified >= g.asOf.UnixMicro()
	return missing == "" && (verified || !g.verify), nil
}

// measure returns a number that changes while a missing part arrives. The traffic of shards that are current
// must not count, or a busy primary would hide a shard without a leader forever.
func (g *goal) measure(f *follower, state *State) (position uint64) {
	needsObjects := !state.AsOf().Before(g.asOf) // nothing else can be missing
	for _, stored := range state.Shards {
		if s := f.shards[stored.Ref]; stored.AsOf.Before(g.asOf) {
			position += s.writer.Range().Length
			needsObjects = needsObjects || f.fetches.needy[s]
		}
	}
	if needsObjects {
		position += f.objectBytes.Load()
	}
	return position
}

// verifyOnce ends the run if a file cannot be read.
func (f *follower) verifyOnce(ctx context.Context) {
	if err := f.verify(ctx, func(int) error { return ctx.Err() }); err != nil {
		f.post(ctx, func() error { return fmt.Errorf("verify the copy: %w", err) })
	}
}

// missingAt describes one part of the copy that is older than t, or returns "".
func (s *State) missingAt(t time.Time) (missing string, _ error) {
	if s.CatalogDiverged {
		return "", fmt.Errorf("%w: %s", ErrDiverged, s.Problem)
	}
	for _, shard := range s.Shards {
		if shard.Diverged {
			return "", fmt.Errorf("%w: shard %d of %s: %s", ErrDiverged, shard.Ref.Shard, shard.Log, shard.Problem)
		}
		if missing == "" && shard.AsOf.Before(t) {
			missing = fmt.Sprintf("shard %d of %s: %s", shard.Ref.Shard, shard.Log, cmp.Or(shard.Problem, "no leader responds"))
		}
	}
	if s.CatalogAsOf.Before(t) {
		missing = cmp.Or(s.Problem, "the control plane does not respond")
	}
	return missing, nil
}
