// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

// openCursor opens a cursor and commits the opening.
func (l *log) openCursor(name string, start uint64) shard.Cursor {
	l.t.Helper()
	l.step(&shard.OpenCursor{Name: name, Start: start, Create: true, To: name})
	l.flush()
	a := l.lastResponse()
	if a.Err != nil || a.Cursor == nil {
		l.t.Fatalf("open %s: %+v", name, a)
	}
	return *a.Cursor
}

// commitCursors commits in one round and returns the errors in order.
func (l *log) commitCursors(list ...shard.CursorCommit) []*code.Error {
	l.t.Helper()
	at := len(l.responses)
	for i := range list {
		list[i].To = i
	}
	l.step(&shard.CommitCursors{List: list})
	l.flush()
	out := make([]*code.Error, len(list))
	responses := l.responses[at:]
	if len(responses) != len(list) {
		l.t.Fatalf("%d of %d commits got a response", len(responses), len(list))
	}
	for _, a := range responses {
		out[a.To.(int)] = a.Err
	}
	return out
}

// A new cursor starts at the requested offset, and later openings resume from its position. It
// survives a restart, also from a checkpoint.
func TestCursorIsNewOrResumed(t *testing.T) {
	l := newLog(t, shard.Config{SegmentBytes: 4 << 10})
	l.publish(1, 1, 0, 10)
	first := l.openCursor("ears", 4)
	if first.Resumed || first.Offset != 4 || first.Generation != 1 {
		t.Fatalf("a new cursor: %+v", first)
	}
	if errs := l.commitCursors(shard.CursorCommit{Name: "ears", Epoch: first.Epoch, Offset: 7}); errs[0] != nil {
		t.Fatal(errs[0])
	}
	for seq := uint64(2); seq < 40; seq++ { // after a new checkpoint
		l.publish(1, seq, seq-1, 10)
		l.flush()
	}
	for range 2 {
		l.reopen()
		again := l.openCursor("ears", 99)
		if !again.Resumed || again.Offset != 7 || again.Epoch <= first.Epoch {
			t.Fatalf("opened again: %+v after %+v", again, first)
		}
		first = again
	}
	if l.step(&shard.OpenCursor{Name: "eyes", To: 1}); l.eff.Answers[0].Err == nil {
		t.Fatal("a cursor that does not exist was opened")
	}
	wantCode(t, l.eff.Answers[0].Err, code.NotFound)
	l.collect()
	l.step(&shard.OpenCursor{Name: "eyes", Create: true, Start: 10_000, To: 1})
	wantCode(t, l.eff.Answers[0].Err, code.OutOfRange)
}

// No response or list shows a cursor before it is durable. A cursor that is rolled back leaves no
// trace.
func TestCursorIsDurableBeforeItIsAcknowledged(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.publish(1, 1, 0, 3)
	l.flush()
	n := len(l.responses)
	l.step(&shard.OpenCursor{Name: "ears", Create: true, To: 1})
	l.write()
	if len(l.responses) != n || len(l.core.Cursors()) != 0 {
		t.Fatalf("before the flush: %d responses, cursors %+v; want none", len(l.responses)-n, l.core.Cursors())
	}
	l.flush()
	epoch := l.lastResponse().Cursor.Epoch
	// A refusal that depends on an opening fails when that opening is rolled back.
	l.step(&shard.OpenCursor{Name: "ears", To: 2})
	l.step(&shard.CommitCursors{List: []shard.CursorCommit{{Name: "ears", Epoch: epoch, Offset: 2, To: 3}}})
	l.collect()
	if len(l.responses) != n+1 {
		t.Fatalf("responded to a commit before the pending opening committed: %+v", l.lastResponse())
	}
	l.eff.Append = nil
	l.step(shard.WriteFailed{Err: code.New(code.StorageFull, "full")})
	l.collect()
	for _, a := range l.responses[n+1:] {
		wantCode(t, a.Err, code.StorageFull)
	}
	if errs := l.commitCursors(shard.CursorCommit{Name: "ears", Epoch: epoch, Offset: 2}); errs[0] != nil {
		t.Fatalf("commit by the first holder after the rollback: %v", errs[0])
	}
}

// A late commit never moves a cursor back, whether it is from the current holder or an earlier one.
func TestLateCommits(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.publish(1, 1, 0, 20)
	first := l.openCursor("ears", 0)
	errs := l.commitCursors(
		shard.CursorCommit{Name: "ears", Epoch: first.Epoch, Offset: 10},
		shard.CursorCommit{Name: "ears", Epoch: first.Epoch, Offset: 5},
	)
	if errs[0] != nil || errs[1] != nil {
		t.Fatal(errs)
	}
	if errs = l.commitCursors(shard.CursorCommit{Name: "ears", Epoch: first.Epoch, Offset: 5}); errs[0] != nil {
		t.Fatal(errs[0])
	}
	if at := l.core.Cursors()[0].Offset; at != 10 {
		t.Fatalf("the cursor went back to %d", at)
	}
	second := l.openCursor("ears", 0)
	errs = l.commitCursors(
		shard.CursorCommit{Name: "ears", Epoch: first.Epoch, Offset: 15},
		shard.CursorCommit{Name: "ears", Epoch: second.Epoch, Offset: 12},
		shard.CursorCommit{Name: "ears", Epoch: second.Epoch, Offset: 21},
		shard.CursorCommit{Name: "nose", Epoch: 1, Offset: 1},
	)
	wantCode(t, errs[0], code.TakenOver)
	if errs[1] != nil {
		t.Fatal(errs[1])
	}
	wantCode(t, errs[2], code.OutOfRange)
	wantCode(t, errs[3], code.NotFound)
	if at := l.core.Cursors()[0].Offset; at != 12 {
		t.Fatalf("the cursor is at %d, want 12", at)
	}

	// A cursor that is deleted and created again shares nothing with its predecessor.
	l.step(&shard.DeleteCursor{Name: "ears", To: 1})
	l.flush()
	third := l.openCursor("ears", 3)
	if third.Resumed || third.Offset != 3 || third.Epoch <= second.Epoch {
		t.Fatalf("recreated cursor: %+v after %+v", third, second)
	}
	errs = l.commitCursors(shard.CursorCommit{Name: "ears", Epoch: second.Epoch, Offset: 15})
	wantCode(t, errs[0], code.TakenOver)
	l.step(&shard.DeleteCursor{Name: "nose", To: 1})
	l.flush()
	wantCode(t, l.lastResponse().Err, code.NotFound)
}

// The commits of a round share one batch. Commits that move nothing append none.
func TestCommitsOfARoundAreOneBatch(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.publish(1, 1, 0, 20)
	var list []shard.CursorCommit
	for i := range 50 {
		c := l.openCursor(fmt.Sprintf("c%d", i), 0)
		list = append(list, shard.CursorCommit{Name: c.Name, Epoch: c.Epoch, Offset: 5}, shard.CursorCommit{Name: c.Name, Epoch: c.Epoch, Offset: 9})
	}
	before := len(l.batches)
	for range 3 {
		for _, err := range l.commitCursors(list...) {
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	if n := len(l.batches) - before; n != 1 || l.batches[before].Count() != 50 {
		t.Fatalf("%d batches, the first of %d entries: want one of 50", n, l.batches[before].Count())
	}
	l.now += shard.CursorTouch.Microseconds()
	if l.commitCursors(list[1]); len(l.batches)-before != 2 {
		t.Fatal("a commit after CursorTouch was not written, so the cursor counts as unused")
	}
}

func (l *log) passTime() {
	if at := l.core.Next(); at > 0 && at <= l.now {
		l.step(shard.Time{})
		l.flush()
	}
}

// R13: time alone deletes no cursor. A full table gives up the longest unused one for each new name, if that
// has been unused for 30 days.
func TestUnusedCursorsExpire(t *testing.T) {
	for _, restart := range []bool{false, true} {
		l := newLog(t, shard.Config{MaxCursors: 3})
		wantNames := func(want ...string) {
			t.Helper()
			if restart {
				l.reopen()
			}
			var got []string
			for _, c := range l.core.Cursors() {
				got = append(got, c.Name)
			}
			if !slices.Equal(got, want) {
				t.Fatalf("the cursors are %v, want %v", got, want)
			}
		}
		l.publish(1, 1, 0, 20)
		used := l.openCursor("a-used", 0)
		l.openCursor("c-oldest", 0)
		l.now += time.Hour.Microseconds()
		l.openCursor("b-old", 0)
		l.now += 2 * shard.CursorIdle.Microseconds()
		l.publish(2, 1, 0, 1)
		l.flush()
		l.passTime()
		wantNames("a-used", "b-old", "c-oldest")

		if err := l.commitCursors(shard.CursorCommit{Name: used.Name, Epoch: used.Epoch, Offset: 1})[0]; err != nil {
			t.Fatal(err)
		}
		l.now += (shard.CursorIdle - time.Hour).Microseconds()
		l.step(&shard.OpenCursor{Name: "d", Create: true, To: 1})
		if l.eff.CursorsExpired != 1 {
			t.Errorf("%d cursors are counted as expired, want 1", l.eff.CursorsExpired)
		}
		l.flush()
		wantNames("a-used", "b-old", "d")
		l.openCursor("e", 0)
		wantNames("a-used", "d", "e")
		l.step(&shard.OpenCursor{Name: "f", Create: true, To: 1})
		wantCode(t, l.eff.Answers[0].Err, code.TooMany)
	}
}

func TestCursorsAreBounded(t *testing.T) {
	l := newLog(t, shard.Config{MaxCursors: 3})
	l.publish(1, 1, 0, 20)
	for i := range 3 {
		l.openCursor(fmt.Sprintf("c%d", i), 0)
	}
	l.step(&shard.OpenCursor{Name: "c3", Create: true, To: 1})
	wantCode(t, l.eff.Answers[0].Err, code.TooMany)
	l.collect()
	l.openCursor("c2", 0) // an existing cursor can be opened
	l.step(&shard.DeleteCursor{Name: "c1", To: 1})
	l.openCursor("c3", 0) // replaces a deleted cursor
	l.now += 2 * shard.CursorIdle.Microseconds()
	l.openCursor("c4", 0) // replaces an unused cursor
	if c := l.core.Cursors(); len(c) != 3 || c[2].Name != "c4" {
		t.Fatalf("remaining cursors: %+v, want c4 and two others", c)
	}
}
