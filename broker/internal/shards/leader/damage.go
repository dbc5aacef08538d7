// SPDX-License-Identifier: Apache-2.0

package leader

// sealDamaged ends the newest segment of a lone copy if damage has been found in it. The core still has the state
// that the damaged batches have set, so the checkpoint saves it from a repair, and lets the shard open until then.
// If the write fails, the next round tries again. A replica is repaired from its peers instead.
func (s *Loop) sealDamaged(now int64) {
	damage, log := s.log.Damage.Load(), s.log.Load()
	if damage == nil || damage == s.sealed || log == nil || len(s.cfg.Replicas) > 0 {
		return
	}
	if segments := log.Segments(); len(segments) == 0 || damage.Sequence < segments[len(segments)-1].BaseSequence {
		s.sealed = damage // so that later rounds need not list the segments
		return
	}
	s.core.Seal(now, &s.eff)
}
