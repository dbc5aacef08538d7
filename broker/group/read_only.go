// SPDX-License-Identifier: Apache-2.0

package group

// SetReadOnly suspends or resumes deliveries and all expiry, within a step. Consumers cannot settle in
// between, so each claim then gets a whole ack wait.
func (s *Groups) SetReadOnly(readOnly bool) {
	lifted := s.env.readOnly && !readOnly
	s.env.readOnly = readOnly
	s.env.dirty = true
	if !lifted {
		return
	}
	s.reaper.interrupt()
	for _, g := range s.env.awake.list {
		g.work.claims.renew()
	}
}

// Applied reports whether a [Command] with the id would be a retry, and so change nothing.
func (s *Groups) Applied(id [16]byte) bool {
	_, seen := s.commands.ids.seen[id]
	return seen
}

func (t *claimTable) renew() {
	for _, offset := range t.byOffset.offsets() {
		c, _ := t.byOffset.get(offset)
		if deadline := t.g.env.asOf + t.g.ackWaitFor(c.to); deadline > c.deadline {
			c.deadline = deadline
			t.set(offset, c)
		}
	}
}
