// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"

	"margay.dev/broker/host"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/token"
)

func (l *lane) offsets(f *wire.Offsets) (wire.Frame, error) {
	s, err := l.mayMeasure(f.Log, f.Shard)
	if err != nil {
		return nil, err
	}
	return frameOrNil(l.boundsOf(s))
}

func (l *lane) holes(f *wire.HoleList) (wire.Frame, error) {
	s, err := l.mayMeasure(f.Log, f.Shard)
	if err != nil {
		return nil, err
	}
	holes := s.Holes()
	if err := s.CheckLease(); err != nil {
		return nil, err
	}
	return holes, nil
}

// checkNotLost refuses a [wire.Browse.Lookup] of an offset that is in a hole. A client would take the message for
// settled, because the page lacks it.
func checkNotLost(s *host.Shard, page *wire.Browsed, offset uint64) error {
	if len(page.Messages) > 0 && page.Messages[0].Offset == offset { // compaction may have relocated it before a repair
		return nil
	}
	if s.Holes().Outside(offset, offset+1) == 0 {
		return code.New(code.NotFound, "the queue has no message %d/%d: its offset was skipped, or the message was lost", page.Shard, offset)
	}
	return nil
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
	bounds, err := l.boundsOf(s)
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

func (l *lane) boundsOf(s *host.Shard) (*wire.OffsetsOk, error) {
	v := s.View()
	if err := s.CheckLease(); err != nil {
		return nil, err
	}
	bounds := &wire.OffsetsOk{Shard: s.Ref.Shard, Generation: v.Generation, Earliest: v.Earliest, Latest: v.Ceiling, AppendTime: v.LastAppend}
	if !l.conn.servesKafka() {
		return bounds, nil
	}
	// The holes among a queue's relocated messages are out of range. A consumer that reset to a message
	// before one would read up to the same hole forever.
	bounds.Earliest = v.Unbroken
	// Tools such as Trino plan their work for every offset between the bounds.
	bounds.Earliest = v.PastRestoreSkips(bounds.Earliest)
	return bounds, nil
}
