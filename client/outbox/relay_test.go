// SPDX-License-Identifier: Apache-2.0

package outbox

import (
	"log/slog"
	"testing"
	"time"

	"margay.dev/wire/code"
)

func TestPollsAreFrequentOnlyWhileRowsArrive(t *testing.T) {
	r := &relay{state: new(State), polledAt: time.Now()}
	pause := func() time.Duration { return r.nextPoll().Sub(r.polledAt) }
	r.finish(finishedRound{log: &logState{}, retry: true})
	if pause() != 100*time.Millisecond {
		t.Errorf("the pause is %v after a round without rows", pause())
	}
	r.finish(finishedRound{log: &logState{}, retry: true, settled: 1})
	if pause() > 10*time.Millisecond {
		t.Errorf("the pause is %v after a row", pause())
	}
	r.polledAt = time.Now().Add(time.Second)
	if pause() != 100*time.Millisecond {
		t.Errorf("the pause is %v a second after the last row", pause())
	}
}

func TestFailedShardBacksOffAloneUntilItStoresARow(t *testing.T) {
	r := &relay{state: &State{running: true}, logger: slog.New(slog.DiscardHandler)}
	l := &logState{}
	down, healthy := position{id: 1, shard: 0}, position{id: 2, shard: 1}
	failure := code.New(code.Unavailable, "down")
	fail := func(stored position) {
		rows := []*row{{position: down, err: failure}, {position: stored, state: acknowledged}}
		r.finish(finishedRound{l, true, outcome{rows: rows, settled: 1, rowErr: failure}})
	}
	fail(healthy)
	fail(healthy)
	if !l.held.covers(position{id: 3, shard: 0}) || l.held.covers(healthy) || !l.retryAt.IsZero() || l.held.backoff != 2*pollInterval {
		t.Errorf("after two failures of shard 0: %+v", l)
	}
	r.finish(finishedRound{l, false, outcome{settled: 1}})
	if r.state.Err() == nil {
		t.Error("another shard's row has ended the failure")
	}
	fail(position{id: 3, shard: 0})
	if l.held.backoff != pollInterval {
		t.Errorf("the backoff is %v after the shard has stored a row", l.held.backoff)
	}
}
