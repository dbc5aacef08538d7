// SPDX-License-Identifier: Apache-2.0

package queue

import "slices"

// checkKeys checks groups with key ordering. At most one message per key may be in flight or
// awaiting a retry, and a key's messages must be first delivered in log order.
func (c *checker) checkKeys() {
	type keyOf struct {
		group string
		shard uint32
		key   string
	}
	byKey := map[keyOf][]*claim{}
	var order []keyOf
	for i := range c.claims {
		x := &c.claims[i]
		if x.Key == "" || !c.groups[x.Group].ByKey {
			continue
		}
		at := keyOf{x.Group, x.Shard, x.Key}
		if byKey[at] == nil {
			order = append(order, at)
		}
		byKey[at] = append(byKey[at], x)
	}
	for _, at := range order {
		all := byKey[at]
		slices.SortStableFunc(all, compareClaims)
		newest := map[Message]*claim{}
		var seen []Message
		resets := all[0].Resets
		for _, b := range all {
			if b.Resets != resets {
				resets, seen = b.Resets, nil
				clear(newest)
			}
			for _, m := range seen {
				if m != b.Message {
					c.checkKeyPair(newest[m], b)
				}
			}
			if newest[b.Message] == nil {
				c.checkFirst(seen, b)
				seen = append(seen, b.Message)
			}
			newest[b.Message] = b
		}
	}
}

// checkKeyPair checks claim b against a, the latest earlier claim on another message of its key.
func (c *checker) checkKeyPair(a, b *claim) {
	l := c.lines[lineKey{a.Group, a.Message}]
	why := c.reasons(l, a, b.moment, b.NotAfter)
	if l.push != nil && l.push.TTL != 0 {
		why |= byCommand
	}
	if l.settledBy(a, b.moment) {
		why |= byAck
	}
	if a.Generation != b.Generation {
		why |= byLeader
	}
	ended := byAck | byReject | byCommand // these free the key
	back := byRelease | byLeaving | byDeath | byLeader
	if l.MaxAttempts > 0 && a.Attempt >= l.MaxAttempts {
		ended |= byNack | byTime
	}
	if a.mayBeUnstarted() {
		back |= byTime
	}
	// If the failed attempt could not be stored, the message is ready again, after the earlier ones of its key.
	if l.WritesFail && b.Offset < a.Offset {
		back |= byNack | byPostponing
	}
	if s := a.accepted(Nack, Postpone); s != nil && s.ended < b.moment {
		back = 0 // it waits, even if the consumer or leader fails
	}
	if why&(ended|back) == 0 {
		c.report(KeyOrder, b.Group, b.Message, "%s of key %q, while for message %s %s", b, b.Key, a.Message, a)
	}
}

// checkFirst checks that no later message of a key was delivered before a message's first claim.
func (c *checker) checkFirst(seen []Message, b *claim) {
	l := c.lines[lineKey{b.Group, b.Message}]
	if p := l.push; p == nil || p.Delay != 0 || len(l.commands) > 0 {
		return
	}
	for _, m := range seen {
		other := c.lines[lineKey{b.Group, m}]
		if m.Offset > b.Offset && other.push != nil && other.push.Priority <= l.push.Priority {
			c.report(KeyOrder, b.Group, b.Message, "%s for the first time, after message %s of key %q", b, m, b.Key)
			return
		}
	}
}
