// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"cmp"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/internal/delivery/fanout"
	"margay.dev/broker/internal/shards/compaction"
	"margay.dev/broker/internal/shards/shardjobs"
	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/broker/shard"
)

// This file performs the effects of a round or a commit: responses, deliveries, reads and deletions.

// Deliver performs the effects that the core has collected, and returns the size of the batches that have
// committed. The caller must check the lease first.
func (s *Loop) Deliver() (committed int64) {
	for _, c := range s.eff.Committed {
		committed += int64(len(c.Batch))
	}
	s.publishView() // first, so that a client that has its response can read its write
	s.respond()
	s.fanOut()
	s.startReads()
	s.deliverToGroups()
	s.keys.SaveIfDue(s.view.Load(), s.core)
	s.retention.moved(s.eff.Moves)
	if s.eff.Rows > 0 {
		s.retention.checkSoon() // the local limits may have waited for the upload
	}
	if s.eff.Drop > 0 && s.writer.failure == nil { // after a failed flush the new start may not be durable
		s.inbox.wake.MayBlock()
		s.retention.drop(s.eff.Drop)
	}
	if s.writer.failure == nil { // likewise for the objects below that start
		s.describer.Step(s.view.Load())
		s.uploads.Step()
		s.startOverdue()
	}
	s.logAbandoned()
	s.metrics.did(&s.eff)
	s.eff.Reset()
	return committed
}

// logAbandoned tells the operator why a group has vanished.
func (s *Shard) logAbandoned() {
	for _, g := range s.eff.Abandoned {
		s.logger.Info("deleted a temporary group that had no consumer", "group", g.Name,
			"delete_after", time.Duration(g.After)*time.Microsecond, "backlog", g.Backlog, "dead_letters", g.Dead)
	}
}

func (s *Shard) publishView() {
	v := s.core.View()
	if was := s.view.Load(); was == nil || *was != v {
		s.placement.Observe(v.Placement)
		s.view.Store(&v)
	}
}

// RespondWithoutAck sends the responses collected so far if the log allows publishes with ack none,
// which must not wait for a flush.
func (s *Loop) RespondWithoutAck() {
	if s.cfg.MinAck == shard.AckNone {
		s.respond()
	}
}

// maxDirectFlushes limits the lanes whose responses a round writes itself. Over TLS each is a system call,
// which delays the shard. The writers of further lanes can use other processors.
const maxDirectFlushes = 64

// respond sends the collected responses, with one send per lane.
func (s *Shard) respond() {
	for _, a := range s.eff.Answers {
		s.noteRefusal(cmp.Or(a.Err, a.Ack.Refusal))
		switch to := a.To.(type) {
		case *Request:
			s.recoverSums(to, &a)
			if first := to.Lane.Answer(to, a.Ack, a.Err); first {
				s.touched = append(s.touched, to.Lane)
			}
		case shardloop.Waiter:
			to.Answered(a)
		}
	}
	clear(s.eff.Answers)
	s.eff.Answers = s.eff.Answers[:0]
	for i, l := range s.touched {
		if later, ok := l.(interface{ FlushLater() }); ok && i >= maxDirectFlushes {
			later.FlushLater()
		} else {
			l.Flush()
		}
		s.touched[i] = nil
	}
	s.touched = s.touched[:0]
}

// fanOut passes the batches just committed to the live subscribers.
func (s *Shard) fanOut() {
	if len(s.eff.Committed) == 0 {
		return
	}
	v := s.core.View()
	next := fanout.Position{Sequence: v.Mark, Offset: v.Ceiling}
	if published := s.hub.PublishIfUnread(next); published {
		return
	}
	envs := make([]*fanout.Envelope, 0, len(s.eff.Committed))
	endsInSkip := false
	for _, c := range s.eff.Committed {
		if c.Batch.TakesOffsets() {
			endsInSkip = c.Batch.IsSkip()
		}
		// A request's buffer becomes the frame, unless the core stored a batch derived from it.
		if r, ok := c.To.(*Request); ok && !r.Publish.Derived {
			envs = append(envs, r.envelope(s.Ref.Shard, v.Ceiling))
		} else if c.Batch.HasOffsets() {
			envs = append(envs, envelopeOf(c.Batch, s.Ref.Shard, v.Ceiling))
		}
	}
	s.hub.Publish(envs, next, s.Now())
	if endsInSkip {
		s.hub.Skipped()
	}
}

// startReads starts the long reads of the log that the core has asked for. They run in the
// background, so that publishes do not wait for them.
func (s *Shard) startReads() {
	if s.eff.Keys != nil {
		s.keys.Build(s.eff.Keys)
	}
	if s.eff.Places != nil {
		s.groups.BuildPlaces(s.eff.Places)
	}
	if s.eff.Measure != nil {
		s.groups.Measure(s.eff.Measure, s.retention.checkSoon) // compaction waits for it
	}
	if s.eff.Reclaim != nil {
		compaction.Start(s.forCompaction(), *s.eff.Reclaim)
	}
	if s.eff.Survey != nil {
		compaction.StartSurvey(s.forCompaction(), *s.eff.Survey)
	}
	if s.eff.Staged != nil {
		s.staging.Read(s.eff.Staged, s.View().LocalStart().Sequence)
	}
	if s.eff.Expiry != nil {
		producers := s.retention.producers
		s.retention.producers = shardjobs.ExpiryProducers{} // the scan owns them until it ends
		shardjobs.StartExpiry(shardjobs.ExpiryShard{
			Log: &s.log, View: s.View(), Tasks: s.tasks, Logger: s.logger, Done: s.retention.expiryScanned,
		}, s.eff.Expiry, producers)
	}
}

// recoverSums fills in the counter values for a retried increment, from memory or from the stored batch.
//
// If neither has them, as after a restart and compaction, the retry is acknowledged without sums, which
// the client reports at once. It must not fail: the client would resend it until its timeout, ahead of its
// other writes.
func (s *Shard) recoverSums(r *Request, a *shard.Answer) {
	if a.Err != nil || !a.Ack.Duplicate || len(r.Publish.Derives) == 0 {
		return
	}
	if a.Ack.Sums = s.core.RememberedSums(&r.Publish, a.Ack.BaseOffset); a.Ack.Sums != nil {
		return
	}
	sums, err := s.log.SumsAt(a.Ack.BaseOffset, &r.Publish)
	if err != nil {
		s.logger.Debug("the sum of a retried increment cannot be read", "offset", a.Ack.BaseOffset, "error", err)
		return
	}
	a.Ack.Sums = sums
}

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
		s.groups.Scan(x, s.View().Mark)
	}
}

// shareCommitted caches the batches just committed, which consumers are probably about to read.
func (s *Shard) shareCommitted() {
	for i := range s.eff.Committed {
		if b := s.eff.Committed[i].Batch; b.HasOffsets() {
			s.shared.put(sharedKey{s.log.Opening, b.Sequence()}, b)
		}
	}
}
