// SPDX-License-Identifier: Apache-2.0

package order

import (
	"slices"
	"testing"
	"time"
)

func withdrawAll(r *rig) (values []int) {
	for _, it := range r.line.Withdraw(func(int) bool { return true }) {
		values = append(values, it.Value)
	}
	return values
}

func TestWithdrawKeepsBatchesThatMayBeStored(t *testing.T) {
	r := newRig(true)
	r.line.Up()
	r.push(time.Hour)
	r.write()
	r.push(time.Hour)
	if got := withdrawAll(r); !slices.Equal(got, []int{1}) {
		t.Errorf("with batch 0 in flight, withdrew %v", got)
	}
	r.lose(1)
	r.push(time.Hour)
	if got := withdrawAll(r); !slices.Equal(got, []int{2}) {
		t.Errorf("with the outcome of batch 0 unknown, withdrew %v", got)
	}
	r.push(time.Hour)
	r.settle(t.Fatalf)
	if !slices.Equal(r.shard.log, []int{0, 3}) {
		t.Errorf("stored %v", r.shard.log)
	}
}

func TestWithdrawKeepsANamedProducersBatches(t *testing.T) {
	r := newNamed(nil)
	r.push(time.Hour)
	if got := withdrawAll(r); got != nil {
		t.Errorf("withdrew %v", got)
	}
}
