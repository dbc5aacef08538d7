// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"cmp"
	"context"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/stream"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// compact begins or continues the compaction of a shard. It requires the manage grant.
func (l *lane) compact(ctx context.Context, f *wire.Compact) (wire.Frame, error) {
	s, err := l.managedShard(f.Log, f.Shard)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, trimWithin) // in case the disk hangs
	defer cancel()
	p, err := s.Compact(ctx, f.ID)
	if err != nil {
		return nil, err
	}
	response := &wire.Compaction{Reason: p.Reason}
	if !p.Ended {
		return response, nil
	}
	response.State = wire.CompactionDone
	if p.Reason != "" {
		response.State = wire.CompactionHeld
	}
	response.Extent = wire.CopyExtent{Shard: f.Shard, Start: p.Start, Length: p.Length, Generation: p.Generation}
	response.Kept = wire.Kept{
		Records: p.Records, DeadLetters: p.DeadLetters, Replies: p.Replies, Tombstones: p.Tombstones,
		DedupIDs: p.DedupIDs, Schedules: p.Schedules, LastRecords: p.Lasts,
	}
	return response, nil
}

// erase finishes a log's compaction on this broker. It requires the manage grant.
func (l *lane) erase(ctx context.Context, f *wire.Erase) (wire.Frame, error) {
	cfg := &l.conn.srv.cfg
	log, found := cfg.Table.Load().ByID(router.LogID(f.Log))
	if err := l.allow(log, found, token.Manage); err != nil {
		return nil, err
	}
	if cfg.Host == nil {
		return nil, code.New(code.Unsupported, "this broker does not support erasing")
	}
	ctx, cancel := context.WithTimeout(ctx, trimWithin)
	defer cancel()
	return frameOrNil(cfg.Host.Erase(ctx, f))
}

// trimWithin limits the wait for a trim to become as durable as the log's records.
const trimWithin = 30 * time.Second

// trim deletes a shard's oldest records. It requires the manage grant.
func (l *lane) trim(ctx context.Context, f *wire.Trim) (_ wire.Frame, err error) {
	s, err := l.managedShard(f.Log, f.Shard)
	if err != nil {
		return nil, err
	}
	finish := l.recordTrim(f)
	defer func() { finish(err) }()
	ctx, cancel := context.WithTimeout(ctx, trimWithin) // in case the disk hangs
	defer cancel()
	if f.Kind == wire.StartOffset && s.KeepsNewest() && l.conn.servesKafka() {
		return trimmed(s.TrimKeys(ctx, f.At)) // the listener has checked the cleanup policy
	}
	if f.Kind == wire.StartOffset {
		return trimmed(s.Trim(ctx, f.At))
	}
	now := l.conn.srv.cfg.Wall()
	if err := cmp.Or(control.CheckPast(time.UnixMicro(int64(f.At)), now), stream.CheckTime(f.At, now)); err != nil {
		return nil, err
	}
	return trimmed(s.TrimTime(ctx, int64(f.At)))
}

func trimmed(earliest uint64, err error) (wire.Frame, error) {
	if err != nil {
		return nil, err
	}
	return &wire.Trimmed{Earliest: earliest}, nil
}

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
