// SPDX-License-Identifier: Apache-2.0

package process

import (
	"maps"
	"math"
	"slices"
	"testing"

	"margay.dev/wire"
)

func TestRoundCodesEachStateOnceAndCombinesIncrements(t *testing.T) {
	w := newWorld(t, 1)
	w.publish(3*MaxRoundRecords, 10, 1)
	w.run()
	w.wantTotals(6000, 6000)
	if want := (counter{runs: 6000, decodes: 30, encodes: 30}); *w.handler != want || w.reads != 10 || w.output.increments != 3 {
		t.Errorf("got %+v, %d reads and %d increments, want %+v, 10 and 3", *w.handler, w.reads, w.output.increments, want)
	}
}

func TestNoBatchHasAnIncrementThatMustFail(t *testing.T) {
	add := func(delta int64) Effect { return Effect{Key: []byte("n"), Op: wire.OpAdd, Delta: delta} }
	put := func(value string) Effect { return Effect{Key: []byte("n"), Value: []byte(value)} }
	const most = math.MaxInt64
	for name, c := range map[string]struct {
		records                    [][]Effect
		accepted, batches, effects int
	}{
		"overflow in a round":    {[][]Effect{{add(most)}, {add(0)}, {add(1)}, {add(-5)}}, 4, 2, 2},
		"overflow in a record":   {[][]Effect{{add(-5)}, {add(most), add(1)}, {add(1)}}, 2, 1, 1},
		"overflow after a write": {[][]Effect{{put("1")}, {add(most)}}, 2, 2, 2},
		"text in a round":        {[][]Effect{{put("text")}, {add(1)}, {put("text")}, {add(1)}}, 4, 3, 4},
		"text in a record":       {[][]Effect{{put("text"), add(1)}, {add(1)}}, 1, 1, 1},
		"replaced text":          {[][]Effect{{put("text")}, {put("1"), add(1)}, {put("text")}, {{Key: []byte("n")}}, {add(1)}}, 5, 1, 6},
		"only the deltas' sum":   {[][]Effect{{add(1)}, {put("-9")}, {add(most)}, {add(1)}}, 4, 1, 4},
	} {
		for _, keys := range []int{1, 10} {
			w := newWorld(t, 1)
			w.publish(len(c.records), keys, 1)
			for i, effects := range c.records {
				w.input[i].Source = effects
			}
			w.run()
			if w.counted() != c.accepted || w.output.batches != c.batches || w.output.increments != c.effects {
				t.Errorf("%s, %d keys: got %d records and %+v, want %d records, %d batches and %d effects",
					name, keys, w.counted(), w.output, c.accepted, c.batches, c.effects)
			}
		}
	}
}

func TestRejectionsRepeatARoundAtMostOnce(t *testing.T) {
	w := newWorld(t, 2)
	w.publish(4000, 7, 1)
	for i := 1; i < len(w.input); i += 2 {
		w.input[i].Value = []byte("bad")
	}
	w.run()
	w.wantTotals(2000, 2000)
	if w.handler.runs > 2*len(w.input) {
		t.Errorf("the handler ran %d times", w.handler.runs)
	}
}

func TestHandlerRunsAheadOfTheCommit(t *testing.T) {
	w := newWorld(t, 1)
	w.publish(1, 1, 1)
	o, _ := w.run()
	w.publish(2, 1, 1)
	o.Deliver(w.input[1])
	o.Step()
	commit := o.Actions()
	o.Deliver(w.input[2])
	if !o.Step() || len(commit) != 1 || len(o.Actions()) > 0 {
		t.Fatal("want the handler to run, and the next commit to wait")
	}
	o.Done(commit[0], w.perform(o, commit[0]))
	next := o.Actions()
	if _, isSend := next[0].(*Send); !isSend || len(next) != 1 {
		t.Errorf("got %v after the commit, want only its effects", next)
	}
}

func TestMemoryIsBounded(t *testing.T) {
	w := newWorld(t, 2)
	w.cfg.Memory = 100 << 10
	w.publish(60_000, 30_000, 1)
	o, _ := w.run()
	w.wantTotals(60_000, 60_000)
	if len(o.states)*stateOverhead > w.cfg.Memory || o.held != 0 || cap(o.queue) > 4*MaxRoundRecords {
		t.Errorf("got %d states, %d pinned bytes and a queue of %d", len(o.states), o.held, cap(o.queue))
	}
}

// For some keys, the successor leaves the checkpoint in the blocked key's shard unchanged.
func TestZombieNeitherCommitsNorBlocks(t *testing.T) {
	for key := range 8 {
		w := newWorld(t, 2)
		w.publish(8, 8, 1)
		committing, _ := w.run()
		auditing, _ := w.run()
		w.publish(1, 1, 1)
		w.input[8].Key = w.input[key].Key
		w.run()
		for range auditTicks {
			auditing.Tick()
		}
		if end := w.drive(auditing); end == nil || end.Kind != Restart {
			t.Errorf("key %d: got %+v after an audit, want a restart", key, end)
		}
		w.read = 8
		if end := w.drive(committing); end == nil || end.Kind != Restart {
			t.Errorf("key %d: got %+v after a commit, want a restart", key, end)
		}
		w.wantTotals(9, 9)
	}
}

// The state repeats its counter of commits, so only the random bits tell the new batch from the lost one.
func TestStateThatHasLostCommitsBlocks(t *testing.T) {
	for lost := 1; lost <= 3; lost++ {
		w := newWorld(t, 1)
		w.publish(5, 5, 1)
		o, _ := w.run()
		w.publish(1, 1, 1)
		o.Deliver(w.input[5])
		o.Step()
		backup, versions := maps.Clone(w.cache), w.versions
		for range lost {
			w.run()
			w.publish(1, 1, 1)
		}
		w.cache, w.versions = backup, versions
		for _, a := range o.Actions() { // an owner that has not noticed
			o.Done(a, w.perform(o, a))
		}
		if end := w.drive(o); end == nil || end.Block.Cause != CauseDiverged {
			t.Fatalf("%d lost commits: got %+v, want a block", lost, end)
		}
		w.wantBlock(CauseDiverged)
		w.resume()
		w.run()
		w.wantTotals(len(w.input), int64(len(w.input)+lost))
	}
}

func TestOutputThatHasLostEffectsBlocksWithoutFurtherEffects(t *testing.T) {
	w := newWorld(t, 3)
	w.publish(20, 20, 1)
	w.run()
	backup := w.output.clone()
	w.publish(20, 20, 1)
	o, _ := w.run()
	o.Tick()
	w.drive(o)
	w.output = backup
	for range auditTicks {
		o.Tick()
	}
	if end := w.drive(o); end == nil || len(end.Block.Mismatches) != 3 {
		t.Fatalf("got %+v, want one block for all three checkpoints", end)
	}
	w.wantBlock(CauseDiverged)
	w.resume()
	w.publish(20, 20, 1)
	w.run()
	w.wantTotals(60, 40)
	if e, ok := w.cache[Keys("p").Blocked(0)]; ok {
		t.Errorf("the block remains: %s", e.Value)
	}
}

func TestStateAheadOfACutInputBlocks(t *testing.T) {
	for _, allAhead := range []bool{true, false} {
		w := newWorld(t, 2)
		w.publish(10, 1, 1)
		o, _ := w.run()
		if allAhead { // only then does the subscription notice the cut
			o.Tick()
			w.drive(o)
		}
		w.input, w.cutAt = w.input[:6], new(uint64(6))
		w.publish(10, 1, 2)
		w.wantBlock(CauseCut)
		w.wantBlock(CauseCut)
		w.wantTotals(10, 10)
		w.resume()
		w.run()
		w.wantTotals(20, 20)
	}
}

func TestBrokerDecidesOnACheckpointAfterExpiredRecords(t *testing.T) {
	for _, cutAt := range []*uint64{nil, new(uint64(6))} {
		w := newWorld(t, 2)
		w.publish(10, 1, 1)
		w.run() // one checkpoint stays at 0
		w.publish(10, 4, 2)
		w.input, w.cutAt = slices.Delete(w.input, 3, 10), cutAt
		if cutAt != nil {
			w.wantBlock(CauseCut)
			w.wantTotals(10, 10)
			w.resume()
			w.cutAt = nil
		}
		if _, block := w.run(); block.Cause != "" {
			t.Errorf("got %+v", block)
		}
		w.wantTotals(20, 20)
	}
}

func TestAcceptedLossCoversOnlyItsBlock(t *testing.T) {
	w := newWorld(t, 1)
	w.publish(1, 1, 1)
	o, _ := w.run()
	o.Tick()
	w.drive(o)
	w.output.last = map[string]uint64{}
	w.publish(1, 1, 1)
	w.wantBlock(CauseDiverged)
	w.resume()
	w.output.last[Keys("p").Checkpoints(0, 1, w.cfg.ShardOf)[0]] = 7
	w.wantBlock(CauseDiverged)
}

func TestInterruptedResetBlocks(t *testing.T) {
	w := newWorld(t, 2)
	w.publish(10, 10, 1)
	zombie, _ := w.run()
	delayed := NewResetter(w.cfg)
	w.drive(delayed)
	delayed.Fence()
	w.drive(delayed)
	delayed.DeleteStates([]string{"0"})
	w.drive(delayed)
	w.wantBlock(CauseReset)
	w.publish(10, 10, 1)
	if end := w.drive(zombie); end == nil || end.Kind != Restart {
		t.Errorf("got %+v for an earlier owner, want a restart", end)
	}
	o := NewResetter(w.cfg)
	w.drive(o)
	o.Fence()
	w.drive(o)
	o.DeleteStates(slices.Collect(maps.Keys(w.cache)))
	w.drive(o)
	o.Rewind(w.cfg.Definition)
	w.drive(o)
	w.run()
	delayed.DeleteStates([]string{"0"})
	w.drive(delayed)
	w.wantTotals(20, 30)
}

func TestMembersTakeShardsInTurn(t *testing.T) {
	for member, want := range map[string][]uint32{"a": {0, 2, 4}, "c": {1, 3}, "b": {1, 4}} {
		if got := Assign([]string{"c", "a"}, member, 5); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", member, got, want)
		}
	}
}
