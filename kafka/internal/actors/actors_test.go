// SPDX-License-Identifier: Apache-2.0

package actors

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"margay.dev/kafka/internal/groupstore"
)

// puppet is an actor that does nothing until the test ends it.
type puppet struct {
	mailbox *Mailbox[int]
	end     chan error
}

func TestActorsRetireFailAndAreReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		name, removed := groupstore.Name{Group: "g"}, 0
		set := NewSet(t.Context(), Config[*puppet, int]{
			MaxQueued: 1,
			New:       func(_ groupstore.Name, m *Mailbox[int]) *puppet { return &puppet{m, make(chan error)} },
			Serve:     func(_ context.Context, p *puppet) error { return <-p.end },
			Removed:   func(*puppet) { removed++ },
			Ended:     func(context.Context, *puppet, error) {},
		})
		_, _ = set.Send(name, 1)
		if _, err := set.Send(name, 2); !errors.Is(err, ErrBusy) {
			t.Errorf("a full mailbox: got %v", err)
		}
		first := set.All()[0]
		if first.mailbox.Retire() {
			t.Fatal("an actor retired with a waiting event")
		}
		if events := first.mailbox.Take(); len(events) != 1 || !first.mailbox.Retire() {
			t.Fatalf("an actor cannot retire after the events %v", events)
		}

		mailbox, _ := set.Send(name, 3)
		first.end <- ErrUnused
		synctest.Wait()
		if !set.Has(name) || removed != 1 {
			t.Fatalf("the end of a retired actor removed its successor (%d removals)", removed)
		}

		set.All()[0].end <- ErrFenced
		if _, err := Await(t.Context(), mailbox, make(chan int, 1)); !errors.Is(err, ErrFenced) || set.Has(name) {
			t.Errorf("a request to an actor that has failed: got %v", err)
		}
		set.Close()
		if _, err := set.Send(name, 4); err == nil {
			t.Error("a closed set accepts an event")
		}
	})
}
