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

func TestPassedTransactionAddsOnlyTheGroupOfStreams(t *testing.T) {
	for _, row := range []struct {
		name      string
		committer Committer
		want      int16
	}{
		{"g-0_1", Member, errcode.None},
		{"g-0_1", ByHand, errcode.GroupAuthorizationFailed},
		{"other-0_1", Member, errcode.GroupAuthorizationFailed},
		{"g", Member, errcode.GroupAuthorizationFailed},
	} {
		id := Identity{5, 3}
		c := Load(now, Start{Record: &Record{Identity: id, Transaction: Transaction{Identity: id, Number: 9, State: Ongoing}}})
		c.Effects()
		c.Pass(5, 9)
		c = Load(now, Start{Record: c.Effects().Store}) // the coordinator moves
		for range 2 {                                   // the client may have missed the first response
			c.Add(now, Request{Identity: id}, []Participant{{Group: "g"}})
			effects := c.Effects()
			for _, call := range effects.Calls {
				c.Opened(row.name, call, row.committer)
				effects = c.Effects()
			}
			if got := append(effects.Early, effects.Responses...); len(got) != 1 || got[0].Code != row.want {
				t.Errorf("%+v: the responses are %+v", row, got)
			}
		}
	}
}

// The producer may have sent its offsets already.
func TestTransactionWithAGroupIsNotPassed(t *testing.T) {
	id := Identity{5, 3}
	ongoing := Transaction{Identity: id, Number: 9, State: Ongoing, Participants: []Participant{{Group: "g"}}}
	c := Load(now, Start{Record: &Record{Identity: id, Transaction: ongoing}})
	c.Pass(5, 9)
	if c.Record().Transaction.Passed {
		t.Error("the transaction is passed")
	}
}
