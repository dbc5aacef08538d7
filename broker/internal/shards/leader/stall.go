// SPDX-License-Identifier: Apache-2.0

package leader

// stallWatch notices the times in which a shard could not serve its consumers. Whatever the cause, such as
// a stopped process, a flush that hangs or a lost lease, either no round runs or nothing commits. An idle
// shard runs a round once per [shard.Core.Pulse], so idleness is no stall.
type stallWatch struct {
	at      int64  // the shard's time up to which all stalls are reported (us)
	mark    uint64 // the high-water mark at that time
	pending bool   // batches were uncommitted at that time
}

// observe is called for each round, and returns the length of the stall that precedes it (us), or 0.
func (w *stallWatch) observe(now, pulse int64, mark, length uint64) (stalled int64) {
	gap := now - w.at
	stuck := w.pending && mark == w.mark
	switch {
	case pulse == 0: // nothing has aged, and no round was due
	case gap <= 2*pulse && stuck: // too early to tell, so let the gap grow
		return 0
	case gap <= 2*pulse:
	case stuck:
		stalled = gap
	default: // one pulse always counts, so claims expire even if every round is late
		stalled = gap - pulse
	}
	*w = stallWatch{at: now, mark: mark, pending: mark < length}
	return stalled
}

// skipStall tells the core of a stall before a round's events can expire claims.
func (s *Shard) skipStall(now int64) {
	v := s.view.Load()
	if stalled := s.stalls.observe(now, s.core.Pulse(), v.Mark, v.Length); stalled > 0 {
		s.core.SkipStall(now, stalled, &s.eff)
	}
}
