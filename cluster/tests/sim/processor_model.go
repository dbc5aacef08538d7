// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
)

// This file states a processor's promise, and imports nothing of the product. Each input record changes
// its key's state once, and each effect of the run that took effect is in its destination once.
//
// Every run of the handler gets a number, and makes it the key's state. The model notes which state the run
// was given. So a key's final state leads back through exactly the runs that took effect. A run that leaves no
// state always publishes, so the output shows whether it took effect.

// series identifies the input records whose order is promised: those of one key in one shard.
type series struct {
	shard int
	key   string // empty for records without a key, which have no state
}

// inputRecord is a record of a processor's input.
type inputRecord struct {
	series
	offset uint64
}

func (r inputRecord) String() string {
	return fmt.Sprintf("record %d of input shard %d, with key %q,", r.offset, r.shard, r.key)
}

// handlerRun is one run of the handler, the rejection of a record, or a write of a state from outside.
type handlerRun struct {
	number    int // position among all runs, from 1
	record    inputRecord
	given     int  // the state that it has read; zero if there was none
	stateless bool // it leaves no state
	outside   bool // it is no run of the processor, and its record has only a key
	acked     bool // the outside write was acknowledged
	publishes int  // number of its records for the output
	counter   string
	amount    int64 // added to the counter, unless it is zero
}

// effectID identifies a record of the output.
type effectID struct{ run, index int }

// processorModel remembers every run.
type processorModel struct {
	rng      *rand.Rand
	runs     []*handlerRun
	accepted map[int]bool // the input shards whose lost effects an operator has accepted
}

// handle draws what one run does, so that two runs for a record differ. Some runs delete the state.
func (m *processorModel) handle(record inputRecord, state int) *handlerRun {
	r := m.add(&handlerRun{record: record, given: state, publishes: oneOf(m.rng, 0, 1, 1, 3)})
	if record.key == "" || m.rng.IntN(10) == 0 {
		r.stateless = true
		r.publishes++
	}
	if m.rng.IntN(2) == 0 {
		r.counter, r.amount = fmt.Sprint("counter", m.rng.IntN(3)), 1+m.rng.Int64N(1<<40)
	}
	return r
}

// reject returns a run that publishes one record, and neither reads nor changes the state.
func (m *processorModel) reject(record inputRecord) *handlerRun {
	return m.add(&handlerRun{record: record, stateless: true, publishes: 1})
}

func (m *processorModel) add(r *handlerRun) *handlerRun {
	m.runs = append(m.runs, r)
	r.number = len(m.runs)
	return r
}

// processorOutcome is the content of the logs after the processor has finished.
type processorOutcome struct {
	input    []inputRecord
	states   map[string]int
	output   [][]effectID // by shard, in the order of their offsets
	lost     []effectID   // the records of an output shard before a restore emptied it
	counters map[string]int64
}

// check returns the first departure from the promise.
func (m *processorModel) check(o *processorOutcome) error {
	effective, err := m.effectiveRuns(o)
	if err != nil {
		return err
	}
	return cmp.Or(checkRecords(o, effective), m.checkOutput(o, effective), checkCounters(o, effective))
}

// effectiveRuns returns the runs that took effect, oldest first.
func (m *processorModel) effectiveRuns(o *processorOutcome) (effective []*handlerRun, _ error) {
	published := slices.Concat(slices.Concat(o.output...), o.lost)
	next := map[int]*handlerRun{} // the effective run that was given each state
	for _, r := range slices.Backward(m.runs) {
		successor, final := next[r.number], o.states[r.record.key] == r.number
		switch {
		case successor != nil && (final || successor.record.key != r.record.key):
			return nil, fmt.Errorf("the run for %s was given a state that it did not replace", successor.record)
		case successor != nil, final, r.stateless && slices.Contains(published, effectID{r.number, 0}):
			if r.given != 0 && next[r.given] != nil {
				return nil, fmt.Errorf("two runs have replaced the same state of key %q", r.record.key)
			}
			next[r.given] = r
			effective = append(effective, r)
		case r.acked:
			return nil, fmt.Errorf("an outside write of key %q was overwritten", r.record.key)
		}
	}
	slices.Reverse(effective)
	return effective, nil
}

// checkRecords checks that one run took effect for each record, and that each series kept its order.
func checkRecords(o *processorOutcome, effective []*handlerRun) error {
	done, latest := map[inputRecord]bool{}, map[series]uint64{}
	for _, r := range effective {
		switch {
		case r.outside:
			continue
		case done[r.record]:
			return fmt.Errorf("%s took effect twice", r.record)
		case r.record.offset < latest[r.record.series]:
			return fmt.Errorf("%s took effect after a later one", r.record)
		}
		done[r.record], latest[r.record.series] = true, r.record.offset
	}
	for _, record := range o.input {
		if !done[record] {
			return fmt.Errorf("%s took no effect", record)
		}
	}
	return nil
}

// checkOutput checks that the output has the records of the effective runs once, in order, and no others. It may
// lack those that a restore has lost, but only if an operator has accepted that.
func (m *processorModel) checkOutput(o *processorOutcome, effective []*handlerRun) error {
	missing := map[effectID]bool{}
	for _, r := range effective {
		for i := range r.publishes {
			missing[effectID{r.number, i}] = true
		}
	}
	for shard, effects := range o.output {
		latest := map[series]effectID{}
		for _, e := range effects {
			r := m.runs[e.run-1]
			switch before := latest[r.record.series]; {
			case !missing[e]:
				return fmt.Errorf("output shard %d has effect %d of %s again, or from a discarded run", shard, e.index, r.record)
			case cmp.Or(cmp.Compare(before.run, e.run), cmp.Compare(before.index, e.index)) > 0:
				return fmt.Errorf("output shard %d has effect %d of %s after a later one", shard, e.index, r.record)
			}
			delete(missing, e)
			latest[r.record.series] = e
		}
	}
	for _, r := range effective {
		for i := range r.publishes {
			e := effectID{r.number, i}
			if excused := m.accepted[r.record.shard] && slices.Contains(o.lost, e); missing[e] && !excused {
				return fmt.Errorf("effect %d of %s is missing", i, r.record)
			}
		}
	}
	return nil
}

func checkCounters(o *processorOutcome, effective []*handlerRun) error {
	want := map[string]int64{}
	for _, r := range effective {
		if r.amount != 0 {
			want[r.counter] += r.amount
		}
	}
	if !maps.Equal(o.counters, want) {
		return fmt.Errorf("the counters are %v, want %v", o.counters, want)
	}
	return nil
}
