// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"strconv"
)

// event is the value of an input record.
type event struct {
	Cents int64 `json:"cents"`
	Sent  int64 `json:"sent"` // Unix microseconds
}

// account is the state of a key.
type account struct {
	Events int64 `json:"events"`
	Cents  int64 `json:"cents"`
}

// receipt is the value of an output record.
type receipt struct {
	Event event   `json:"event"`
	After account `json:"after"`
}

// apply is the handler of every system.
func (a *account) apply(e event) receipt {
	a.Events++
	a.Cents += e.Cents
	return receipt{Event: e, After: *a}
}

// workload yields the key and the cents of each event. They are the same in every call.
func (o *options) workload() iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		random := rand.New(rand.NewPCG(1, 2))
		for range o.events {
			if !yield("account-"+strconv.Itoa(random.IntN(o.keys)), 1+random.Int64N(10_000)) {
				return
			}
		}
	}
}

// ledger holds the totals of each key.
type ledger map[string]account

// add takes an output record, which must continue its key's totals.
func (l ledger) add(key string, value []byte) (event, error) {
	var r receipt
	if err := json.Unmarshal(value, &r); err != nil {
		return event{}, fmt.Errorf("decode an output of %s: %w", key, err)
	}
	was := l[key]
	if want := (account{was.Events + 1, was.Cents + r.Event.Cents}); r.After != want {
		return event{}, fmt.Errorf("an output of %s has the totals %+v, want %+v", key, r.After, want)
	}
	l[key] = r.After
	return r.Event, nil
}

// check returns an error unless the ledger has the totals of the whole workload.
func (l ledger) check(o *options, what string) error {
	want := ledger{}
	for key, cents := range o.workload() {
		want[key] = account{want[key].Events + 1, want[key].Cents + cents}
	}
	if !maps.Equal(l, want) {
		return fmt.Errorf("%s has wrong totals: it has %d keys, and the input %d", what, len(l), len(want))
	}
	return nil
}
