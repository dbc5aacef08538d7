// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json"
	"io"
	"strings"
	"testing"
)

func TestLedgerFindsEveryInexactOutput(t *testing.T) {
	o := &options{events: 20, keys: 3}
	type output struct {
		key   string
		value []byte
	}
	// outputs handles each event of the workload as often as runs says, and emits each result as often as emits says.
	outputs := func(runs, emits func(i int) int) (all []output) {
		states, i := ledger{}, 0
		for key, cents := range o.workload() {
			for range runs(i) {
				state := states[key]
				value, _ := json.Marshal(state.apply(event{Cents: cents}))
				states[key] = state
				for range emits(i) {
					all = append(all, output{key, value})
				}
			}
			i++
		}
		return all
	}
	fifth := func(times int) func(int) int {
		return func(i int) int {
			if i == 4 {
				return times
			}
			return 1
		}
	}
	for name, all := range map[string][]output{
		"exact":              outputs(fifth(1), fifth(1)),
		"a skipped event":    outputs(fifth(0), fifth(1)),
		"a repeated event":   outputs(fifth(2), fifth(1)),
		"a lost output":      outputs(fifth(1), fifth(0)),
		"a duplicate output": outputs(fifth(1), fifth(2)),
	} {
		l, exact := ledger{}, true
		for _, x := range all {
			if _, err := l.add(x.key, x.value); err != nil {
				exact = false
			}
		}
		if exact = exact && l.check(o, "the output") == nil; exact != (name == "exact") {
			t.Errorf("%s: judged exact is %t", name, exact)
		}
	}
}

func TestMisuse(t *testing.T) {
	for _, args := range []string{"", "-margay m -brokers a:1 -poll 1", "-brokers a:1", "-margay m -keys 0", "-margay m -rate -1", "-margay m -transport udp", "-margay m more"} {
		if _, err := parse(strings.Fields(args), io.Discard); err == nil {
			t.Errorf("arguments %q were accepted, want an error", args)
		}
	}
}
