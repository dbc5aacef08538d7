// SPDX-License-Identifier: Apache-2.0

package txn

import (
	"testing"

	"margay.dev/kafka/internal/errcode"
)

func TestStreamsGroup(t *testing.T) {
	for id, want := range map[string]string{
		"word-count-5b0e4c6e-1f0a-4d7b-9c3e-2a8f6d1b7e90-12": "word-count", // exactly_once_v2
		"word-count-1_30": "word-count", // exactly_once
		"word-count-1":    "",
		"sink-0-17":       "",
		"-0_0":            "",
	} {
		if got := StreamsGroup(id); got != want {
			t.Errorf("StreamsGroup(%q) = %q, want %q", id, got, want)
		}
	}
}

func TestPassSurvivesTheCoordinatorAndTheGroup(t *testing.T) {
	id := Identity{5, 3}
	c := Load(now, Start{Record: &Record{Identity: id, Transaction: Transaction{Identity: id, Number: 9, State: Ongoing}}})
	c.Effects()
	c.Pass(5, 9)
	c = Load(now, Start{Record: c.Effects().Store})
	c.Add(now, Request{Identity: id}, []Participant{{Group: "g"}})
	opening := c.Effects().Calls[0]
	if !opening.Passed {
		t.Fatalf("the group is told %+v", opening)
	}

	g := LoadGroupSlots[int, int](now, nil)
	g.Change(now, "id", opening.Change)
	g.MarkPassed(opening.Change)
	g = LoadGroupSlots(now, g.Unsaved())
	if code := g.AdmitCommitter(5, Anonymous); code != errcode.IllegalGeneration {
		t.Errorf("anonymous offsets get code %d", code)
	}
	g.Change(now, "id", Change{Identity: id, Number: 10})
	g.MarkPassed(opening.Change) // a late copy of the call
	if code := g.AdmitCommitter(5, Anonymous); code != errcode.None {
		t.Errorf("the next transaction's offsets get code %d", code)
	}
}

// A group's slot is open already, so the group would not learn of the pass.
func TestTransactionWithAGroupIsNotPassed(t *testing.T) {
	id := Identity{5, 3}
	ongoing := Transaction{Identity: id, Number: 9, State: Ongoing, Participants: []Participant{{Group: "g"}}}
	c := Load(now, Start{Record: &Record{Identity: id, Transaction: ongoing}})
	c.Pass(5, 9)
	if c.Record().Transaction.Passed {
		t.Error("the transaction is passed")
	}
}
