// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"time"

	"margay.dev/broker/host"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/token"
)

// lossWithin limits a request about lost objects, which downloads those that may be damaged.
const lossWithin = 10 * time.Minute

func (l *lane) findLoss(ctx context.Context, f *wire.FindLoss) (wire.Frame, error) {
	s, err := l.managedShard(f.Log, f.Shard)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, lossWithin)
	defer cancel()
	return frameOrNil(s.FindLoss(ctx, f.After))
}

func (l *lane) acceptLoss(ctx context.Context, f *wire.AcceptLoss) (wire.Frame, error) {
	s, err := l.managedShard(f.Log, f.Shard)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, lossWithin)
	defer cancel()
	finish := l.recordAcceptLoss(f)
	err = s.AcceptLoss(ctx, f.Objects)
	finish(err)
	return frameOrNil(&wire.Done{}, err)
}

// managedShard returns a shard that this broker leads, if the client has the manage grant for its log.
func (l *lane) managedShard(log batch.LogID, shard uint32) (*host.Shard, error) {
	m := l.conn.srv.cfg.Table.Load()
	rl, found := m.ByID(router.LogID(log))
	if err := l.allow(rl, found, token.Manage); err != nil {
		return nil, err
	}
	s, refused := l.led(m, log, shard)
	if refused != nil {
		return nil, refused
	}
	return s, nil
}
