// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"testing"

	"margay.dev/broker/group"
	"margay.dev/wire/code"
)

// Q7
func TestTemporaryGroupKeepsWhatItSkips(t *testing.T) {
	const waiting = 20
	tap := func(r *groupRig, cursor uint64) {
		r.command(group.Command{Op: group.Create, Name: "g", Group: 7, Cursor: cursor, Settings: settingsOf(deletedAfter(100 * lifetime))})
	}
	for name, skip := range map[string]func(*groupRig){
		"first group": func(r *groupRig) { tap(r, group.CursorEnd) },
		"new leader": func(r *groupRig) {
			tap(r, group.CursorEnd)
			r.open()
		},
		"the other group is deleted": func(r *groupRig) {
			r.command(group.Command{Op: group.Create, Name: "lasting", Group: 9})
			tap(r, group.CursorEnd)
			r.command(group.Command{Op: group.Delete, Name: "lasting"})
		},
		"seek": func(r *groupRig) {
			tap(r, 0)
			r.command(group.Command{Op: group.Seek, Name: "g", Cursor: group.CursorEnd})
		},
		"seek with a filter": func(r *groupRig) {
			tap(r, 0)
			r.refilter("job")
			r.command(group.Command{Op: group.Seek, Name: "g", Cursor: group.CursorEnd})
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRuleRig(t, UnmatchedKeep)
			for range waiting {
				r.push(large("job"))
			}
			skip(r)
			c := r.join()
			for range 10 * waiting {
				r.push(large("job"))
				h := r.take(c)[0]
				r.step(&Settle{List: []*group.Settlement{{
					Group: 7, Resets: r.info().Resets, Generation: r.cfg.Generation, To: "settle",
					Tokens: []group.Token{{Op: group.Ack, HandOut: h.HandOut, Offset: h.Offset}},
				}}})
			}
			r.compact()
			if stored := r.storedBytes(); stored > 4*waiting*len(large("").Value) {
				t.Errorf("the log has %d bytes, so it keeps what the group has acked", stored)
			}
			kept := 0
			for _, m := range r.take(r.laterGroup()) {
				if m.Offset < waiting {
					kept++
				}
			}
			if kept != waiting {
				t.Errorf("a later group gets %d of the %d waiting jobs", kept, waiting)
			}
		})
	}
}

func TestTemporaryGroupDoesNotSeekPastItsDeadLetters(t *testing.T) {
	r := newTemporaryRig(t)
	r.push(keyed("dead"), keyed("waiting"))
	r.settle(group.Reject, r.take(r.join())[0])
	r.step(&GroupCommand{group.Command{ID: [16]byte{1, 1}, Op: group.Seek, Name: "g", Cursor: group.CursorEnd, To: "seek"}})
	if err := r.got["seek"].Err; err == nil || err.Code != code.Conflict {
		t.Errorf("got %v, want a conflict", err)
	}
}
