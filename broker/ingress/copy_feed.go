// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"errors"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/replication/copyfeed"
	"margay.dev/broker/internal/shards/leader"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// feedWrite is the size from which a round's events are written without waiting for more.
const feedWrite = 64 << 10

// mayReadFeed also refuses a copy that has yet to record the format version, so that it never holds newer batches
// than its catalog permits.
func (l *lane) mayReadFeed() error {
	if err := l.mayReadCopies(); err != nil {
		return err
	}
	if l.conn.srv.refusesOlder.Load() && !l.conn.agreed().Has(wire.FeatureIndependent) {
		return code.New(code.Unavailable, "the copy must first take the catalog of format version %d", control.FormatSharedIDs)
	}
	return nil
}

// copyFeed returns the lane's feed, if the caller may use one.
func (l *lane) copyFeed() (*copyfeed.Feed, error) {
	if err := l.mayReadFeed(); err != nil {
		return nil, err
	}
	if l.copies == nil {
		l.copies = copyfeed.New()
	}
	return l.copies, nil
}

func (l *lane) copyFrom(f *wire.CopyFrom) (wire.Frame, error) {
	feed, err := l.copyFeed()
	if err != nil {
		return nil, err
	}
	ref := control.ShardRef{Log: f.Log, Shard: f.Shard}
	if f.ID == 0 {
		feed.Remove(ref)
		return &wire.Done{}, nil
	}
	// An error response would not name the shard, so the next round reports a refusal.
	var source copyfeed.Source
	if s, refused := led(l.conn.srv.cfg.Table.Load(), f.Log, f.Shard); refused == nil && !s.Memory() {
		source = leader.SourceOf(s)
	}
	return frameOrNil(&wire.Done{}, feed.Add(f, source))
}

// copyRound serves a CopyRound. The lane's later requests wait for it.
func (l *lane) copyRound(ctx context.Context, corr uint64, f *wire.CopyRound) error {
	feed, err := l.copyFeed()
	if err != nil {
		return l.lane.Send(l.frameError(corr, err))
	}
	var buf []byte
	return feed.Round(f, l.conn.srv.copySources, func(e *wire.CopyEvent) error {
		buf = wire.AppendFrame(buf, corr, e)
		if len(buf) < feedWrite && e.Kind != wire.FeedRoundEnd {
			return nil
		}
		if err := errors.Join(l.mayReadFeed(), ctx.Err()); err != nil { // the token and the format version may change
			return err
		}
		err := l.lane.Write(buf)
		buf = buf[:0]
		return err
	})
}

// copySources iterates over the shards with files that this broker leads.
func (s *Server) copySources(yield func(control.ShardRef, copyfeed.Source) bool) {
	for log := range s.cfg.Table.Load().All() {
		for i := range log.Shards {
			shard, ok := log.Shards[i].Handle.(*host.Shard)
			if ok && !shard.Memory() && !yield(shard.Ref, leader.SourceOf(shard)) {
				return
			}
		}
	}
}
