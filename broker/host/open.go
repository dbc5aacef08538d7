// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"sync/atomic"

	"margay.dev/broker/fanout"
	"margay.dev/broker/internal/repair"
	"margay.dev/broker/internal/shardlog"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// openShard opens a shard with one copy at a new generation. kept is its memory log, if an earlier
// opening in this process had one. Recovery runs these steps:
//
//  1. Storage opens the files, truncates a torn tail or the batches after cut, and replays the
//     batches from the newest checkpoint into the core.
//  2. Missing files are an error if the data directory records that the shard has held records.
//  3. [Shard.attach] checks that the files reach back to the log's committed local start.
//  4. [Shard.start] publishes the view, and the connected sessions are reported to the core.
//
// Damage fails the opening; it never yields a shorter or an empty log.
func (h *Host) openShard(ref Ref, l *control.Log, generation uint64, cut *uint64, kept storage.Log) (*Shard, error) {
	s := h.shards.newShard(ref, l, generation, loopLinks{
		wake: newWaker(), watch: h.disk.NewWatch(ref), damage: new(atomic.Pointer[storage.CorruptError]),
	})
	if kept != nil {
		if err := s.recovered(kept); err != nil {
			return nil, err
		}
	}
	if !s.cfg.Memory {
		opts := s.writer.opts
		opts.CutTo = cut
		d, made, err := h.store.open(opts, s.core.Replay)
		if err != nil {
			return nil, err
		}
		if d != nil { // otherwise the first append creates it
			if err := errors.Join(s.attach(d), h.cfg.Cluster.checkUnused(ref, generation, d.State().Generation)); err != nil {
				h.descriptors.Release()
				return nil, errors.Join(err, d.Close())
			}
			s.writer.opened(made, d.State().Length)
		}
	}
	s.start()
	h.sessions.greet(s)
	return s, nil
}

// start publishes the state that the replay produced.
func (s *Shard) start() {
	s.publishView()
	v := s.View()
	s.cfg.Tiered = v.Tiered() // the log's entries outrank its settings
	s.startClock(v.LastAppend)
	s.hub = fanout.NewHub(s.Ref.Shard, fanout.Position{Sequence: v.Mark, Offset: v.Ceiling})
	s.retention.nextTick = s.log.Clock()
}

// recovered replays a log that is already open.
func (s *Shard) recovered(l storage.Log) error {
	if err := l.Replay(s.writer.store.disk.WithProgress(s.core.Replay)); err != nil {
		return err
	}
	return s.attach(l)
}

// attach ends a replay. Only a committed entry moves a log's start or local start, so files that
// begin after both are damage, unless an operator has accepted the loss by a repair or a forced
// promotion.
func (s *Shard) attach(l storage.Log) error {
	if d, ok := l.(*storage.Disk); ok && !s.cfg.Forced {
		if err := d.CheckStart(batch.LogStart(s.core.View().LocalStart())); err != nil {
			return err
		}
	}
	s.log.Store(&shardlog.Stored{Log: l})
	st := l.State()
	s.core.Recovered(st.Length, st.NextOffset, st.NeedsCheckpoint)
	s.core.BeginAt(shard.LogStart{Sequence: st.StartSequence, Offset: st.StartOffset})
	s.core.Repaired(repair.DeletedOffsets(l))
	return nil
}
