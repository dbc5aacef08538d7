// SPDX-License-Identifier: Apache-2.0

package process

import (
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"sort"
	"strconv"
	"testing"

	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// world is the least that an owner needs: it responds to each action at once, and never fails. The simulator
// has the real shards and the faults.
type world struct {
	t       *testing.T
	cfg     Config
	handler *counter
	input   []Record
	cutAt   *uint64 // reported to a subscription that starts after it
	read    int     // index of the next input record to deliver

	cache    map[string]Entry
	versions uint64
	output   output
	reads    int // states that were read
}

// output is the only destination shard.
type output struct {
	last       map[string]uint64 // by producer
	sum        int64
	increments int
	batches    int
}

func (o output) clone() output {
	o.last = maps.Clone(o.last)
	return o
}

func newWorld(t *testing.T, stateShards int) *world {
	return &world{t: t, handler: &counter{}, cache: map[string]Entry{}, output: output{last: map[string]uint64{}}, cfg: Config{
		Name: "p", Input: batch.LogID{1}, Definition: Definition{InputID: batch.LogID{1}}, StateShards: stateShards, Memory: 1 << 30,
		ShardOf: func(key []byte) uint32 { return crc32.ChecksumIEEE(key) % uint32(stateShards) },
		Rand:    rand.New(rand.NewPCG(1, 2)).Uint64,
	}}
}

// counter counts each key's records, and adds 1 to a total for each. It rejects a record that has a value.
// If the record's Source is set, that holds its effects.
type counter struct{ runs, decodes, encodes int }

func (c *counter) Handle(r *Record, s *State) ([]Effect, *Failure) {
	c.runs++
	if s.Decoded == nil {
		n, _ := strconv.Atoi(string(s.Value))
		s.Decoded = &n
		c.decodes++
	}
	*s.Decoded.(*int)++
	if r.Value != nil {
		return nil, &Failure{Cause: CauseRecord}
	}
	if effects, ok := r.Source.([]Effect); ok {
		return effects, nil
	}
	return []Effect{{To: Destination{Log: batch.LogID{2}, Name: "totals"}, Key: []byte("n"), Op: wire.OpAdd, Delta: 1}}, nil
}

func (c *counter) Encode(s *State) ([]byte, *Failure) {
	c.encodes++
	return strconv.AppendInt(nil, int64(*s.Decoded.(*int)), 10), nil
}

func (c *counter) Reject(*Record, *Failure) ([]Effect, *Failure) { return nil, nil }

func (w *world) publish(n, keys int, generation uint64) {
	for i := range n {
		w.input = append(w.input, Record{Offset: uint64(len(w.input)), Generation: generation, Key: strconv.AppendInt(nil, int64(i%keys), 10)})
	}
}

// counted returns the sum of all states.
func (w *world) counted() (sum int) {
	for key, e := range w.cache {
		if n, _ := strconv.Atoi(string(e.Value)); !IsReserved([]byte(key)) {
			sum += n
		}
	}
	return sum
}

func (w *world) perform(o *Owner, action Action) (r Result) {
	switch a := action.(type) {
	case *Read:
		w.reads += len(a.states)
		for _, key := range a.Keys {
			r.Entries = append(r.Entries, w.cache[key])
		}
	case *Commit:
		return w.commit(a)
	case *Probe:
		r.Last = w.output.last[a.Producer]
	case *Send:
		switch last := w.output.last[a.Producer]; {
		case last == a.Sequence:
		case last != a.Previous, a.Sequence < last:
			return Result{Outcome: OutOfOrder, Last: last}
		default:
			w.output.last[a.Producer] = a.Sequence
			w.output.batches++
			for _, e := range a.Effects {
				w.output.sum += e.Delta
				w.output.increments++
			}
		}
	case *Subscribe:
		w.read = sort.Search(len(w.input), func(i int) bool { return w.input[i].Offset >= a.From.Offset })
		if w.cutAt != nil && *w.cutAt < a.From.Offset {
			o.Cut(*w.cutAt)
		}
	}
	return r
}

func (w *world) commit(a *Commit) Result {
	for _, write := range a.Writes {
		if write.Conditional && w.cache[write.Key].Version != write.Version {
			return Result{Outcome: Conflict}
		}
	}
	first := w.versions
	for _, write := range a.Writes {
		w.versions++
		w.cache[write.Key] = Entry{write.Value, w.versions, 1}
		if write.Value == nil {
			delete(w.cache, write.Key)
		}
	}
	return Result{Offset: first, Generation: 1}
}

// drive runs an owner until it is idle, and returns its end or nil.
func (w *world) drive(o *Owner) *End {
	for o.Ended() == nil {
		for ; o.subscribed && o.Wants() && w.read < len(w.input); w.read++ {
			o.Deliver(w.input[w.read])
		}
		for o.Runnable() {
			o.Step()
		}
		actions := o.Actions()
		if len(actions) == 0 && !o.Runnable() {
			break
		}
		for _, a := range actions {
			o.Done(a, w.perform(o, a))
		}
	}
	return o.Ended()
}

// run starts owners until one is idle or blocked. It returns that owner and its block.
func (w *world) run() (*Owner, Block) {
	for range 10 {
		o := NewOwner(w.cfg, w.handler)
		switch end := w.drive(o); {
		case end == nil:
			return o, Block{}
		case end.Kind == Blocked:
			return o, end.Block
		}
	}
	w.t.Fatal("the owners keep restarting")
	return nil, Block{}
}

func (w *world) wantBlock(cause Cause) {
	w.t.Helper()
	_, got := w.run()
	if stored := DecodeBlock(w.cache[Keys("p").Blocked(0)].Value); got.Cause != cause || stored.Cause != cause {
		w.t.Fatalf("got the block %+v, stored as %+v, want cause %q", got, stored, cause)
	}
}

func (w *world) resume() {
	key := Keys("p").Blocked(0)
	value, _ := DecodeBlock(w.cache[key].Value).Accept()
	w.commit(&Commit{Writes: []Write{{Key: key, Value: value}}})
}

func (w *world) wantTotals(states int, effects int64) {
	w.t.Helper()
	if w.counted() != states || w.output.sum != effects {
		w.t.Errorf("the states count %d records and the effects %d, want %d and %d", w.counted(), w.output.sum, states, effects)
	}
}
