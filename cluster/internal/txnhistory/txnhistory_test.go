// SPDX-License-Identifier: Apache-2.0

package txnhistory

import (
	"slices"
	"strings"
	"testing"
)

// Transaction a is aborted, b then commits the same input, c is in doubt and took effect, and d is in
// doubt and did not. Each has two outputs.
func sample() *History {
	h := &History{}
	h.Require("x")
	h.Require("y")
	for _, t := range []struct {
		name, input string
		outcome     Outcome
	}{{"a", "x", Aborted}, {"b", "x", Committed}, {"c", "y", Unknown}, {"d", "y", Unknown}} {
		number := h.Begin()
		h.Write(number, t.input, t.name+"1")
		h.Write(number, t.input, t.name+"2")
		h.SetOutcome(number, t.outcome)
	}
	return h
}

func TestCheckFindsEachInjectedFault(t *testing.T) {
	const sound = "b1 b2 c1 c2"
	for _, c := range []struct {
		name, stored, delivered string
		want                    []Kind
	}{
		{"no fault", sound, sound, nil},
		{"the other doubtful transaction took effect", "b1 b2 d1 d2", "", nil},
		{"an aborted record is stored", sound + " a1", "", []Kind{AbortedRead}},
		{"an aborted record was only delivered", sound, "a2", []Kind{AbortedRead}},
		{"a committed transaction is missing", "c1 c2", "", []Kind{Lost, Lost}},
		{"offsets were committed without their records", "b1 b2", "", []Kind{Lost}},
		{"a delivered record has gone", sound, "d1", []Kind{Lost}},
		{"a record is stored twice", sound + " b1", "", []Kind{Repeated}},
		{"a record was delivered twice", sound, "b1 b1", []Kind{Repeated}},
		{"records were committed without their offsets", sound + " d1 d2", "", []Kind{Repeated}},
		{"half of a committed transaction", "b1 c1 c2", "", []Kind{Torn}},
		{"half of a doubtful transaction", "b1 b2 c2", "", []Kind{Torn}},
		{"a record that no producer wrote", sound + " z", "z", []Kind{Foreign}},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := sample()
			for value := range strings.FieldsSeq(c.delivered) {
				h.Deliver(value)
			}
			found := h.Check(strings.Fields(c.stored))
			if !slices.EqualFunc(found, c.want, func(v Violation, k Kind) bool { return v.Kind == k }) {
				t.Errorf("got %v, want %v", found, c.want)
			}
		})
	}
}
