// SPDX-License-Identifier: Apache-2.0

package store

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"margay.dev/schemas/registry/internal/state"
	"margay.dev/wire/code"
)

func longText(namespace, i int) string {
	return fmt.Sprint(namespace, " ", i, strings.Repeat("x", 10<<10))
}

func TestLookupsLoadNoNamespaceThatExceedsTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const schemas, budget = maxSingleReads + 6, 1 << 20 // each namespace has 0.7 MiB
		c := newMemory(1)
		s := New(c, budget)
		defer s.Close()
		at := func(namespace int) listener { return listener{s.Mirror(fmt.Sprint("t/", namespace)), t} }
		var ids [3][schemas]int32
		for i := range schemas {
			for n := range ids {
				ids[n][i] = at(n).add("s", longText(n, i)).ID
			}
		}
		var stubs []*state.Schema
		for i := range schemas {
			for n := range ids {
				st, err := at(n).Read(t.Context())
				at(n).must(err)
				stub, err := st.Schema(ids[n][i])
				at(n).must(err)
				if whole, err := s.WithText(t.Context(), stub); err != nil || whole.Text != longText(n, i) {
					t.Fatalf("schema %d of namespace %d: %v", i, n, err)
				}
				if n == 0 {
					stubs = append(stubs, stub)
				}
			}
		}
		if again := at(0).add("s", longText(0, 0)); again.Number != 1 || c.listed > 0 || s.Bytes() > budget {
			t.Errorf("a repetition got version %d; %d keys were listed, and the store takes %d bytes", again.Number, c.listed, s.Bytes())
		}
		agree := listener{New(c, 1<<30).Mirror("t/0"), t}
		defer agree.store.Close()
		small, _ := at(0).Read(t.Context())
		if whole, _ := agree.Read(t.Context()); whole.Bytes() != small.Bytes() || whole.Head() != small.Head() {
			t.Errorf("without texts, the namespace counts %d bytes instead of %d", small.Bytes(), whole.Bytes())
		}

		at(0).must(s.WithTexts(t.Context(), stubs))
		for i, whole := range stubs {
			if whole.Text != longText(0, i) {
				t.Errorf("schema %d of a listing has the text %.10q", i, whole.Text)
			}
		}
	})
}

func TestOmittedTextIsNotTakenFromAnotherSchema(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMemory(1)
		s := New(c, 2*mirrorOverhead)
		defer s.Close()
		l := listener{s.Mirror("t/n"), t}
		rollBack := c.save()
		id := l.add("s", longText(0, 1)).ID
		st, _ := l.Read(t.Context())
		lost, _ := st.Schema(id)
		rollBack()
		l.add("s", longText(0, 2))
		if _, err := s.WithText(t.Context(), lost); !errors.Is(err, code.Unavailable) {
			t.Errorf("the text of a lost schema: %v", err)
		}
	})
}
