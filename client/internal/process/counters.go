// SPDX-License-Identifier: Apache-2.0

package process

import (
	"bytes"
	"strconv"
)

// This file combines a batch's increments, and keeps out those that would make a broker refuse the batch for
// ever. An operator can repair a stored value, but not a committed batch.

// pending holds a round's effects for one destination.
type pending struct {
	effects  []Effect
	counters map[string]*counterKey // nil until an increment needs it
}

// counterKey is what a batch does to one key.
type counterKey struct {
	tally
	last int // position of the key's last effect
}

// tally is a key's value after some effects, if it was absent before them.
type tally struct {
	sum     int64
	invalid bool // the value is not a number, or has overflowed
}

func (t tally) after(e *Effect) tally {
	switch {
	case e.Op != 0:
		sum, overflows := addChecked(t.sum, e.Delta)
		return tally{sum, t.invalid || overflows}
	case e.Value == nil:
		return tally{}
	}
	n, err := strconv.ParseInt(string(e.Value), 10, 64)
	return tally{n, err != nil}
}

func addChecked(a, b int64) (sum int64, overflows bool) {
	sum = a + b
	return sum, (sum > a) != (b > 0)
}

// admits reports whether each increment among one record's effects can follow the effects before it.
func (p *part) admits(effects []Effect) bool {
	for i := range effects {
		e := &effects[i]
		if e.Op == 0 {
			continue
		}
		var t tally
		if at, ok := p.index[shardID{e.To.Log, e.To.Shard}]; ok {
			if c := p.batches[at].counter(e.Key); c != nil {
				t = c.tally
			}
		}
		for k := range i {
			if earlier := &effects[k]; earlier.To.Log == e.To.Log && bytes.Equal(earlier.Key, e.Key) {
				t = t.after(earlier)
			}
		}
		if t.after(e).invalid {
			return false
		}
	}
	return true
}

// counter returns a key's entry, or nil if the batch lacks the key. A batch without increments needs no index.
func (p *pending) counter(key []byte) *counterKey {
	if p.counters == nil {
		p.counters = map[string]*counterKey{}
		for i := range p.effects {
			p.track(i)
		}
	}
	return p.counters[string(key)]
}

func (p *pending) track(at int) {
	e := &p.effects[at]
	c := p.counters[string(e.Key)]
	if c == nil {
		c = &counterKey{}
		p.counters[string(e.Key)] = c
	}
	c.tally, c.last = c.after(e), at
}

// add appends an effect, and returns true. If it can add an increment to the key's last one instead, it returns false.
func (p *pending) add(e *Effect) (appended bool) {
	if e.Op != 0 && p.combine(e) {
		return false
	}
	p.effects = append(p.effects, *e)
	if p.counters != nil {
		p.track(len(p.effects) - 1)
	}
	return true
}

func (p *pending) combine(e *Effect) bool {
	c := p.counter(e.Key)
	if c == nil {
		return false
	}
	last := &p.effects[c.last]
	sum, overflows := addChecked(last.Delta, e.Delta)
	if last.Op != e.Op || last.TTL != e.TTL || overflows {
		return false
	}
	last.Delta, c.tally = sum, c.after(e)
	return true
}
