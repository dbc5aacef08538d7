// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"slices"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/token"
)

// This file serves an operator's changes of a shard's placement; see [shard.PlacementStep].

// retryDeclare is the pause before a Kafka batch is sent again if a shard has missed its declaration.
const retryDeclare = 100 * time.Millisecond

// place serves a Place.
func (l *lane) place(ctx context.Context, f *wire.Place) (wire.Frame, error) {
	m := l.conn.srv.cfg.Table.Load()
	rl, found := m.ByID(router.LogID(f.Log))
	if err := l.allow(rl, found, token.Manage); err != nil {
		return nil, err
	}
	info := infoOf(rl)
	switch {
	case keysMoved(info):
		return nil, code.New(code.BadRequest, "shards were added to %s, so its keys count as scattered, and that cannot be changed", rl.Name)
	case !canScatter(info):
		return nil, errCannotScatter(rl)
	}
	s, refused := l.led(m, f.Log, f.Shard)
	if refused != nil {
		return nil, refused
	}
	ctx, cancel := context.WithTimeout(ctx, placementTimeout)
	defer cancel()
	strays, err := applyPlace(ctx, s, f.Op, homeIn(info))
	if err = checkRead(s, err); err != nil {
		return nil, err
	}
	v := s.View()
	return &wire.Placed{
		Scattered: v.Placement.Scattered(), ByKafka: strays.Kafka > 0 || shard.Declared(v.StoredPlacement), Unexplained: strays.Unknown,
	}, nil
}

func applyPlace(ctx context.Context, s *host.Shard, op wire.PlaceOp, home func(key []byte) uint32) (strays shard.Strays, err error) {
	switch op {
	case wire.PlaceInspect:
		found, refused := s.PlacementTracker().Strays(ctx, home)
		if refused != nil {
			return strays, refused
		}
		return found, nil
	case wire.PlaceScatter:
		err = s.PlacementTracker().Raise(ctx, shard.PlacementScattered)
	case wire.PlaceConfirm:
		err = s.PlacementTracker().Change(ctx, shard.PlaceFoundHome)
	case wire.PlaceReview:
		err = s.PlacementTracker().Change(ctx, shard.PlaceReview)
	case wire.PlaceUndo:
		err = s.PlacementTracker().Change(ctx, shard.PlaceUndo)
	}
	return strays, err
}

// declareAfterReview returns nil if a reviewed shard may store a Kafka producer's batch. The listener
// cannot decide that: it may rely on a Scatter that an undo has erased since.
func (s *Server) declareAfterReview(ctx context.Context, m *router.Map, target *host.Shard, b batch.Batch) error {
	rl, found := m.ByID(router.LogID(target.Ref.Log))
	if !found || keysMoved(infoOf(rl)) { // readers of a grown stream ask every shard anyway
		return nil
	}
	home := homeIn(infoOf(rl))
	missing, made := target.PlacementTracker().Undeclared()
	unaware := func(key []byte) bool {
		at := home(key)
		return at != target.Ref.Shard && (!made || slices.Contains(missing, at))
	}
	if (made && len(missing) == 0) || !anyKey(b, unaware) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, placementTimeout+relayTimeout)
	defer cancel()
	// This shard goes first. Another may not be reviewed yet, and store a declaration that an undo would
	// erase. That undo then inspects this shard later, and stops.
	if err := target.PlacementTracker().Change(ctx, shard.PlaceDeclare); err != nil {
		return code.New(code.Unavailable, "declare the log's keys scattered: %v", err).Retry(retryDeclare) // the batch is not stored
	}
	missing, made = s.declareEverywhere(ctx, rl).Missing, true
	target.PlacementTracker().SetUndeclared(missing)
	if anyKey(b, unaware) {
		return code.New(code.Unavailable, "shards %v must learn that their keys are stored elsewhere", missing).Retry(retryDeclare)
	}
	return nil
}

func anyKey(b batch.Batch, match func(key []byte) bool) bool {
	var m batch.Meta
	for metas := b.Metas(); ; {
		if ok, _ := metas.Next(&m); !ok { // the batch was validated on arrival
			return false
		}
		if m.Key != nil && match(m.Key) {
			return true
		}
	}
}
