// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"cmp"
	"context"
	"time"

	"margay.dev/broker/stream"
	"margay.dev/wire"
	"margay.dev/wire/control"
)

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
