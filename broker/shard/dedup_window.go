// SPDX-License-Identifier: Apache-2.0

package shard

// ForgetExpiredIDs forgets the dedup ids whose window has ended by now (us). Call it before [Core.Update] raises
// the window. An idle shard with few ids keeps the expired ones, which the longer window would revive.
//
// The log does not show the call, so a replay may remember those ids again.
func (c *Core) ForgetExpiredIDs(now int64) { c.dedups.forgetExpired(now) }

func (t *dedups) forgetExpired(now int64) {
	before := t.rows.length
	t.pass(now)
	if t.rows.length < before {
		t.log.notBefore = max(t.log.notBefore, now) // a clock that is set back must not reopen their windows
	}
}
