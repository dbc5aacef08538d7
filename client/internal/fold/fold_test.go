// SPDX-License-Identifier: Apache-2.0

package fold

import (
	"testing"

	"margay.dev/wire"
)

// Live changes that overflow the buffer during catch-up are read again from their position.
func TestOverflowedChangesAreReadAgain(t *testing.T) {
	at := func(offset uint64) *Change {
		return &Change{Kind: Put, Key: "k", Offset: offset, Generation: 3, Before: 3}
	}
	w := New(1, false, 1, []Start{{Offset: 4, Generation: 2}})
	w.Ask(0)
	w.Live(0, at(5)) // an empty buffer accepts a change of any size
	w.Live(0, at(6))
	w.Live(0, at(7))
	if o := w.Watched(0, 5, 3, wire.HowHistory); o != GoOn {
		t.Fatal(o)
	}
	if o := w.Done(0); o != FellBehind {
		t.Fatalf("Done = %d after an overflow, want FellBehind", o)
	}
	if c, _, _, ok := w.Take(); !ok || c.Offset != 5 {
		t.Fatalf("%+v, %v", c, ok)
	}
	w.CatchUp(func(int) {})
	if again, ok := w.Ask(0); !ok || again != (Start{Offset: 6, Generation: 3}) {
		t.Fatalf("the watch resumes at %+v, want offset 6 of generation 3", again)
	}
}

// A conflating watch also stays within its limit. Values that grow are read again when there is
// capacity, and an empty buffer accepts any size.
func TestConflatedChangesRespectTheBufferLimit(t *testing.T) {
	at := func(key string, offset uint64, size int) *Change {
		return &Change{Kind: Put, Key: key, Value: make([]byte, size), Offset: offset, Generation: 3, Before: 3}
	}
	const limit = 4 << 10
	w := New(limit, true, 1, []Start{{Offset: 0, Generation: 2}})
	w.Ask(0)
	w.Watched(0, 0, 3, wire.HowLive)
	for i, c := range []*Change{at("a", 0, 1), at("a", 1, 2*limit), at("a", 2, 1), at("b", 3, 1)} {
		if o := w.Live(0, c); o != GoOn {
			t.Fatalf("change %d: %d", i, o)
		}
	}
	if o := w.Live(0, at("b", 4, limit)); o != FellBehind {
		t.Fatalf("with %d of %d bytes buffered: Live = %d, want FellBehind", w.held, limit, o)
	}
	for _, want := range []uint64{2, 3} {
		if c, _, _, ok := w.Take(); !ok || c.Offset != want {
			t.Fatalf("%+v, %v; want offset %d", c, ok, want)
		}
	}
	w.CatchUp(func(int) {})
	if again, ok := w.Ask(0); !ok || again != (Start{Offset: 4, Generation: 3}) {
		t.Fatalf("the watch resumes at %+v, want offset 4 of generation 3", again)
	}
}

func TestChangeInTheSnapshotIsNotRepeated(t *testing.T) {
	r := newRig(t.Fatalf, 1<<20, false, 1)
	r.write(0, 0, true)
	r.askIdle()
	r.read(&r.control)
	r.write(0, 1, true)
	r.page("", 1) // the page is dated before the second write, but holds it
	r.settle()    // fails if that write is also delivered as a change
	if len(r.state) != 2 {
		t.Errorf("the reader has %v, want two keys", r.state)
	}
}
