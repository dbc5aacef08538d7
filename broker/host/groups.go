// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/internal/logread"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/code"
)

// scanBytes is the size of one read of the log for a consumer group.
const scanBytes = 1 << 20

// Taker receives the deliveries of one consumer. It is called on the shard's goroutine and must not
// block.
type Taker interface {
	// Take receives one delivery.
	Take(s *Shard, h *group.Hand)
	// Gone reports that the consumer's group was deleted.
	Gone(s *Shard, c *group.Consumer)
}

// groupFeed performs the effects of a shard's consumer groups: deliveries and reads of the log.
type groupFeed struct{ shard *Shard }

// deliver passes deliveries to consumers and starts the log reads that their groups need.
func (g groupFeed) deliver() {
	s := g.shard
	if len(s.eff.Hands) > 0 {
		g.shareCommitted()
	}
	for i := range s.eff.Hands {
		h := &s.eff.Hands[i]
		h.To.Lane.(Taker).Take(s, h) // every consumer's Lane is a Taker
	}
	for _, c := range s.eff.Gone {
		c.Lane.(Taker).Gone(s, c)
	}
	for _, x := range s.eff.Scans {
		g.scan(x)
	}
}

// shareCommitted caches the batches just committed, which consumers are probably about to read.
func (g groupFeed) shareCommitted() {
	s := g.shard
	for i := range s.eff.Committed {
		if b := s.eff.Committed[i].Batch; b.HasOffsets() {
			s.host.shared.put(sharedKey{s.opening, b.Sequence()}, b)
		}
	}
}

// scan reads part of the log in the background and posts the result.
func (g groupFeed) scan(x group.Scan) {
	s := g.shard
	mark := s.View().Mark
	s.host.background(&s.tasks, func() {
		select {
		case <-s.quit:
			return
		default:
		}
		done := &shard.GroupsScanned{}
		done.Scan = x
		if err := g.readBatches(done, mark); err != nil {
			done.Err = ReadError(s.checkRead(err))
			if !errors.Is(err, storage.ErrDropped) { // the group then continues at the new log start
				s.host.log.Error("reading the log for a consumer group failed", "log", s.Ref.Log, "shard", s.Ref.Shard, "offset", x.From, "error", err)
			}
		}
		s.postResult(done, discard{})
	})
}

// readBatches reads committed batches, starting at the scan's offset.
func (g groupFeed) readBatches(into *shard.GroupsScanned, mark uint64) error {
	s := g.shard
	into.Next = into.Scan.From
	seq, err := s.Find(into.Scan.From)
	if err != nil {
		return err
	}
	l := s.log.Load()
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
func (g groupFeed) buildPlaces(b *shard.BuildPlaces) {
	s := g.shard
	s.host.background(&s.tasks, func() {
		began := s.host.cfg.Clock()
		built := shard.PlacesBuilt{Build: b, Err: g.readPlaces(b)}
		if built.Err != nil && built.Err.Code != code.Opening {
			s.host.log.Error("indexing relocated messages failed", "log", s.Ref.Log, "shard", s.Ref.Shard, "error", built.Err)
		} else if took := s.host.cfg.Clock().Sub(began); took > time.Second {
			s.host.log.Info("indexed relocated messages", "log", s.Ref.Log, "shard", s.Ref.Shard, "took", took)
		}
		s.postResult(built, discard{})
	})
}

func (g groupFeed) readPlaces(b *shard.BuildPlaces) *code.Error {
	it := g.shard.indexBatches(b.From, b.Until)
	for x := range it.All() {
		if err := b.Add(x); err != nil {
			return code.New(code.Quarantined, "the log is damaged: %w", err).WithClass(code.ClassRefused)
		}
	}
	return g.shard.indexError(it.Err())
}
