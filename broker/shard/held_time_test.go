// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

// reopenHeld starts a generation whose time is held, and returns the first offset of the hold.
func (r *groupRig) reopenHeld() uint64 {
	r.open()
	r.c.HoldTime()
	return r.c.log.nextOffset
}

// confirm ends the hold with a jump of a day.
func (r *groupRig) confirm() {
	held := r.now
	r.now += (24 * time.Hour).Microseconds()
	r.c.ConfirmTime(held, r.now, &r.eff)
	r.step(Time{})
}

func (r *groupRig) pass(d time.Duration) {
	r.now += d.Microseconds()
	r.step(Time{})
}

// holdEndings are the ways in which a hold that began at an offset can end. Each is followed by a
// restart, which keeps only what is in the log.
var holdEndings = map[string]func(r *groupRig, from uint64){
	"confirmed": func(r *groupRig, _ uint64) { r.confirm() },
	"crashed": func(r *groupRig, from uint64) {
		r.open()
		r.c.ResumeHold(from)
		r.confirm()
	},
}

func TestClaimOutlastsTheEndOfAHold(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.create(nil)
	r.push(batch.Record{})
	r.reopenHeld()
	c := r.join()
	r.wantOffsets(c, 0)
	r.confirm()
	r.pass(29 * time.Second)
	r.wantOffsets(c)
	r.pass(time.Second)
	r.wantOffsets(c, 0)
}

func TestBackoffOutlastsTheEndOfAHold(t *testing.T) {
	for name, end := range holdEndings {
		t.Run(name, func(t *testing.T) {
			r := newGroupRig(t, Config{})
			r.create(func(s *batch.GroupSettings) { s.Backoff = []uint64{60_000_000} })
			r.push(batch.Record{})
			from := r.reopenHeld()
			r.settle(group.Nack, r.wantOffsets(r.join(), 0)[0])
			end(r, from)
			r.open()
			c := r.join()
			r.pass(59 * time.Second)
			r.wantOffsets(c)
			r.pass(time.Second)
			r.wantOffsets(c, 0)
		})
	}
}

func TestBackoffFromBeforeAHoldIsNotExtended(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.create(func(s *batch.GroupSettings) { s.Backoff = []uint64{60_000_000} })
	r.push(batch.Record{})
	r.settle(group.Nack, r.wantOffsets(r.join(), 0)[0])
	r.reopenHeld()
	c := r.join()
	r.push(batch.Record{})
	r.wantOffsets(c, 1)
	r.confirm()
	r.wantOffsets(c, 0)
}

func TestMessageWithATTLWaitsForTheEndOfAHold(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.create(ordered)
	r.push(batch.Record{TTL: time.Hour}, batch.Record{Key: []byte("a"), TTL: 48 * time.Hour}, keyed("a"), keyed("b"))
	r.reopenHeld()
	c := r.join()
	r.wantOffsets(c, 3) // 2 must not overtake 1
	r.confirm()
	r.settle(group.Ack, r.wantOffsets(c, 1)[0]) // 0 has expired
	r.wantOffsets(c, 2)
}

func TestDedupWindowOutlastsTheEndOfAHold(t *testing.T) {
	for name, end := range holdEndings {
		t.Run(name, func(t *testing.T) {
			r := newGroupRig(t, Config{})
			isDuplicate := func(id string) bool {
				r.push(batch.Record{Headers: []batch.Header{{Key: batch.DedupHeader, Value: []byte(id)}}})
				return r.got["push"].Ack.Duplicate
			}
			isDuplicate("before")
			from := r.reopenHeld()
			isDuplicate("during")
			end(r, from)
			r.open()
			if before, during := isDuplicate("before"), isDuplicate("during"); before || !during {
				t.Errorf("duplicates: the id from before the hold %v, the one from during it %v", before, during)
			}
			r.pass(DefaultDedupWindow)
			if isDuplicate("during") {
				t.Error("the window does not end")
			}
		})
	}
}
