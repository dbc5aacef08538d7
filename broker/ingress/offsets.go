// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"

	"margay.dev/broker/host"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/token"
)

func (l *lane) offsets(f *wire.Offsets) (wire.Frame, error) {
	s, err := l.mayMeasure(f.Log, f.Shard)
	if err != nil {
		return nil, err
	}
	return frameOrNil(boundsOf(s))
}

func (l *lane) holes(f *wire.HoleList) (wire.Frame, error) {
	s, err := l.mayListHoles(f.Log, f.Shard)
	if err != nil {
		return nil, err
	}
	holes := s.Holes()
	if err := s.CheckLease(); err != nil {
		return nil, err
	}
	return holes, nil
}

// mayListHoles also admits a consumer of any key, which needs the holes to tell a lost message from a settled one.
func (l *lane) mayListHoles(log batch.LogID, shard uint32) (*host.Shard, error) {
	m, claims := l.conn.srv.cfg.Table.Load(), l.conn.claims.Load()
	rl, found := m.ByID(router.LogID(log))
	consumes := found && (claims.Allows(token.Consume, rl.Name) || claims.ConsumeLimits(rl.Name) != nil)
	if !consumes {
		return l.mayMeasure(log, shard)
	}
	s, refused := l.led(m, log, shard)
	if refused != nil {
		return nil, refused
	}
	return s, nil
}

// nextRecord is like offsets, but moves Earliest past the offsets that have no record to deliver.
func (l *lane) nextRecord(ctx context.Context, f *wire.NextRecord) (wire.Frame, error) {
	s, err := l.mayMeasure(f.Log, f.Shard)
	if err != nil {
		return nil, err
	}
	next, err := s.NextRecord(ctx, f.From)
	if err != nil {
		return nil, err
	}
	bounds, err := boundsOf(s)
	if err != nil {
		return nil, err
	}
	bounds.Earliest = next
	return bounds, nil
}

// mayMeasure returns a shard whose offsets the client may know.
func (l *lane) mayMeasure(log batch.LogID, shard uint32) (*host.Shard, error) {
	m := l.conn.srv.cfg.Table.Load()
	rl, found := m.ByID(router.LogID(log))
	if err := l.allowOrManage(rl, found, token.Subscribe); err != nil {
		return nil, err
	}
	s, refused := l.led(m, log, shard)
	if refused != nil {
		return nil, refused
	}
	return s, nil
}

func boundsOf(s *host.Shard) (*wire.OffsetsOk, error) {
	v := s.View()
	if err := s.CheckLease(); err != nil {
		return nil, err
	}
	return &wire.OffsetsOk{Shard: s.Ref.Shard, Generation: v.Generation, Earliest: v.Earliest, Latest: v.Ceiling, AppendTime: v.LastAppend}, nil
}
