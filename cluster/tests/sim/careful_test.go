// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"cmp"
	"fmt"
	"testing"
	"time"

	"margay.dev/cluster/internal/history"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// carefulWindow is the Go client's window for batches of one record.
const carefulWindow = 240

// careful is a publisher that mixes plain records, dedup ids, duplicates and conditions in one wide window.
type careful struct {
	*publisher
	keys      *keys
	originals []original
}

// original is a committed record with a dedup id.
type original struct {
	headers []batch.Header
	key     []byte
	offset  uint64
	keyed   bool // it was stored under format version 10, so its id drops no record of another key
}

// beCareful adds such a publisher to each stream, and lets the leaders pass the conflicts of all publishers.
func (w *world) beCareful() {
	for i := range w.plan.logs {
		if l := &w.plan.logs[i]; l.cachers+l.pushers == 0 && !l.tiered {
			c := &careful{publisher: newPublisher(w, l, delegated, 100)}
			c.keys = newKeys(c.publisher)
			c.line.SetWindow(carefulWindow)
			w.actors = append(w.actors, c.publisher)
			c.burst()
		}
	}
	for _, a := range w.actors {
		switch a := a.(type) {
		case *publisher:
			if a.mode == delegated || a.mode == conditional {
				a.requeues = true
			}
		case *cacher:
			a.pub.requeues = true
		}
	}
}

// burst publishes at once up to more than the window holds. It does so most often just before a fault.
func (c *careful) burst() {
	if c.w.calm {
		return
	}
	c.later(c.w.pace(100*time.Millisecond), c.burst)
	for range oneOf(c.w.rng, 2, 2, 5, 5, 5, 20, 20, carefulWindow+20) {
		switch {
		case c.line.Len() > carefulWindow:
		case c.w.chance(12):
			c.pushTwice()
		default:
			c.push(c.draw())
		}
	}
	if conn := c.conn; conn != nil && c.w.chance(8) { // faults alone rarely lose the responses to a whole window
		c.later(c.w.between(0, 2*c.w.plan.latency+c.w.plan.flush), conn.breakOff)
	}
}

func (c *careful) draw() *outgoing {
	o := &outgoing{level: c.level(), awaited: c.w.chance(3)}
	r := c.record(fmt.Sprintf("shared/%d", c.w.rng.IntN(3)))
	a := history.Attempt{}
	var first, earlier *original
	if len(c.originals) > 0 && c.plan.durable() {
		earlier = &c.originals[c.w.rng.IntN(len(c.originals))]
	}
	switch kind := c.w.rng.IntN(7); {
	case kind < 2:
		o.conditions = []wire.Condition{{Version: c.keys.version[string(r.Key)]}}
		a.If = new(history.Version(o.conditions[0].Version))
	case kind == 2 && earlier != nil:
		first = earlier
		r.Headers, r.Key = first.headers, first.key
	case kind == 3 && earlier != nil && earlier.keyed: // the history fails if it gets the other record's offset
		r.Headers, r.Key = earlier.headers, fmt.Appendf(nil, "other/%d", c.w.unique())
		c.w.replication["ids of another key"]++
	case kind < 6:
		r.Headers = c.newID()
	}
	o.add(c.publisher, r, a)
	o.done = func(f *wire.Published, err *code.Error) { c.ended(o, first, f, err) }
	return o
}

func (c *careful) newID() []batch.Header {
	return []batch.Header{{Key: batch.DedupHeader, Value: fmt.Appendf(nil, "%x", c.w.unique())}}
}

// pushTwice publishes one record twice in a row. The history has one attempt for both, and so finds a second copy.
func (c *careful) pushTwice() {
	r := c.record(fmt.Sprintf("shared/%d", c.w.rng.IntN(3)))
	r.Headers = c.newID()
	o := &outgoing{level: wire.AckDefault, awaited: true} // either may be stored, so the attempt has no order
	o.add(c.publisher, r, history.Attempt{})
	again := *o
	result, ended := history.Answer{Outcome: history.Unknown}, 0
	o.done = func(f *wire.Published, err *code.Error) {
		if answer := c.result(o, f, err, 0); answer.Outcome == history.Acked {
			if result.Outcome == history.Acked && c.lossless() && result.Offset != answer.Offset {
				c.w.violate("R17 %s: one id and key got the offsets %d and %d", c.name, result.Offset, answer.Offset)
			}
			result = answer
		}
		if ended++; ended == 2 {
			c.w.history.End(o.ids[0], result)
		}
	}
	again.done = o.done
	c.push(o)
	c.push(&again)
}

func (c *careful) lossless() bool {
	return c.plan.durable() && c.plan.MinAck != control.AckNone && !c.w.plan.has(majorityLost)
}

// ended checks and records an outcome. first is nil unless the record is a duplicate.
func (c *careful) ended(o *outgoing, first *original, f *wire.Published, err *code.Error) {
	lossless := c.lossless()
	if err != nil && err.Code == code.OutcomeUnknown && lossless && c.w.now < o.created+deliveryTimeout {
		c.w.violate("S7 %s: an outcome is unknown before its deadline: %v", c.name, err)
	}
	answer := c.result(o, f, err, 0)
	switch {
	case first != nil:
		if err == nil && lossless && (!answer.Duplicate || answer.Offset != first.offset) {
			c.w.violate("R17 %s: a duplicate of offset %d got offset %d", c.name, first.offset, answer.Offset)
		}
		c.w.replication["duplicates"]++
		answer = history.Answer{Shard: answer.Shard, Outcome: history.Unknown}
		if lossless {
			answer.Outcome = history.Refused // no reader may get it
		}
	case err == nil:
		c.acked(o, f)
		c.keys.learn(o, f, nil)
		if headers := o.records[0].Headers; headers != nil && !answer.Weak {
			// After a rise, only a shared batch shows that its leader knew the new version.
			keyed := c.w.plan.sharing.raiseAt == 0 || o.shared
			c.originals = append(c.originals, original{headers, o.records[0].Key, answer.Offset, keyed})
		}
	case err.Code == code.Conflict:
		c.w.replication["conflicts"]++
		c.keys.learn(o, nil, err)
	}
	c.w.history.End(o.ids[0], answer)
}

// S5, S7, R16, R17, R26: a wide window of duplicates and conflicts keeps its order and its outcomes through
// retries, failovers and a rise of the format version, alone and in shared batches.
func TestCarefulWritesInAWideWindow(t *testing.T) {
	t.Parallel()
	counts := map[string]int{}
	for seed := range uint64(cmp.Or(*faultSeeds, 32)) {
		w := newWorld(seed, Options{Cluster: seed%2 == 0})
		w.after(0, "careful", w.beCareful)
		r := w.run()
		for kind, n := range r.Replication {
			counts[kind] += n
		}
		if len(r.Violations) > 0 {
			t.Errorf("seed %d: %s", seed, r.Violations[0])
		}
	}
	t.Log(counts)
	wantCounts(t, counts, "duplicates", "conflicts", "inquiries", "requeued batches", "elections by replicas",
		"rebuilt batches", "retries with losers", "batches without a winner", "ids of another key", "raised formats")
}
