// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"log/slog"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/internal/logread"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/code"
)

// scanBytes is the size of one read of the log for a consumer group.
const scanBytes = 1 << 20

// Taker receives the deliveries of one consumer. It is called on the shard's loop and must not
// block.
type Taker interface {
	// Take receives one delivery.
	Take(s *Shard, h *group.Hand)
	// Gone reports that the consumer's group was deleted.
	Gone(s *Shard, c *group.Consumer)
}

// deliverToGroups passes deliveries to consumers and starts the log reads that their groups need.
func (s *Shard) deliverToGroups() {
	if len(s.eff.Hands) > 0 {
		s.shareCommitted()
	}
	for i := range s.eff.Hands {
		h := &s.eff.Hands[i]
		h.To.Lane.(Taker).Take(s, h) // every consumer's Lane is a Taker
	}
	for _, c := range s.eff.Gone {
		c.Lane.(Taker).Gone(s, c)
	}
	for _, x := range s.eff.Scans {
		s.groups.scan(x, s.View().Mark)
	}
}

// shareCommitted caches the batches just committed, which consumers are probably about to read.
func (s *Shard) shareCommitted() {
	for i := range s.eff.Committed {
		if b := s.eff.Committed[i].Batch; b.HasOffsets() {
			s.shared.put(sharedKey{s.log.opening, b.Sequence()}, b)
		}
	}
}

// groupReader reads the log for a shard's consumer groups, in the background.
type groupReader struct {
	log    *shardLog
	tasks  *tasks
	logger *slog.Logger
}

// scan reads part of the log below mark and posts the result.
func (g *groupReader) scan(x group.Scan, mark uint64) {
	g.tasks.start(func() {
		if g.tasks.closing() {
			return
		}
		done := &shard.GroupsScanned{}
		done.Scan = x
		if err := g.readBatches(done, mark); err != nil {
			done.Err = ReadError(g.log.check(err))
			if !errors.Is(err, storage.ErrDropped) { // the group then continues at the new log start
				g.logger.Error("reading the log for a consumer group failed", "offset", x.From, "error", err)
			}
		}
		g.tasks.post(done, discard{})
	})
}

// readBatches reads committed batches, starting at the scan's offset.
func (g *groupReader) readBatches(into *shard.GroupsScanned, mark uint64) error {
	into.Next = into.Scan.From
	seq, err := g.log.find(into.Scan.From)
	if err != nil {
		return err
	}
	l := g.log.Load()
	if l == nil {
		return storage.ErrDropped
	}
	it := logread.New(logread.Source{
		Read: func(seq, until uint64) ([]byte, error) { return l.Read(seq, until, scanBytes) },
		OnGap: func(gap *storage.GapError) bool {
			if gap.ToOffset > into.Next {
				into.Lost = append(into.Lost, group.Span{From: max(gap.FromOffset, into.Next), To: gap.ToOffset})
				into.Next = gap.ToOffset
			}
			return true
		},
	}, seq, mark)
	for it.Fill() {
		for b := range it.Chunk() {
			into.Next = max(into.Next, b.NextOffset())
			into.Batches = append(into.Batches, b)
		}
		if into.Next > into.Scan.From { // a chunk of control batches alone would not advance the group
			break
		}
	}
	return it.Err()
}

// buildPlaces finds, in the background, the messages that compaction relocated.
func (g *groupReader) buildPlaces(b *shard.BuildPlaces) {
	g.tasks.start(func() {
		began := g.log.clock()
		built := shard.PlacesBuilt{Build: b, Err: g.readPlaces(b)}
		if built.Err != nil && built.Err.Code != code.Opening {
			g.logger.Error("indexing relocated messages failed", "error", built.Err)
		} else if took := g.log.clock().Sub(began); took > time.Second {
			g.logger.Info("indexed relocated messages", "took", took)
		}
		g.tasks.post(built, discard{})
	})
}

func (g *groupReader) readPlaces(b *shard.BuildPlaces) *code.Error {
	it := g.log.indexBatches(b.From, b.Until)
	for x := range it.All() {
		if err := b.Add(x); err != nil {
			return code.New(code.Quarantined, "the log is damaged: %w", err).WithClass(code.ClassRefused)
		}
	}
	return g.log.indexError(it.Err())
}
