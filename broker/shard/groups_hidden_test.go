// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

const (
	checkpointKey = batch.ProcessorPrefix + "p/at/0/0"
	leaseKey      = batch.ProcessorPrefix + "p/lock/0"
)

func newStateRig(t *testing.T) *groupRig {
	r := newGroupRig(t, Config{KeepNewest: true, SegmentBytes: MinSegmentBytes})
	r.step(Time{})
	return r
}

// wantOnlyAcked requires that the group has no messages left, and has counted only n acks.
func (r *groupRig) wantOnlyAcked(n uint64) {
	r.t.Helper()
	if i := r.info(); i.Ready+i.InFlight+i.Delayed+i.Dead != 0 || i.Totals.Acked != n || i.Totals.Expired+i.Totals.Lost != 0 {
		r.t.Fatalf("the group is %+v, want only %d acked records", i, n)
	}
}

// C6: a group gets reserved keys only from a part of its filter that asks for them, and does not wait for the others.
func TestGroupOfACacheOmitsReservedKeys(t *testing.T) {
	for name, c := range map[string]struct {
		filter *batch.KeyFilter
		want   []uint64
	}{
		"no filter":        {nil, []uint64{0, 3}},
		"a wide pattern":   {&batch.KeyFilter{Patterns: []string{"#"}}, []uint64{0, 3}},
		"a shorter prefix": {&batch.KeyFilter{Prefixes: []string{"m"}}, []uint64{0, 3}},
		"a part that asks": {&batch.KeyFilter{Prefixes: []string{"m", batch.ProcessorPrefix + "p/lock/"}}, []uint64{0, 2, 3, 5}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newStateRig(t)
			commit := func() { r.push(keyed("mine"), keyed(checkpointKey), keyed(leaseKey)) }
			commit() // the group reads the first from the log, and gets the second as it commits
			r.create(func(s *batch.GroupSettings) { s.Filter = c.filter })
			consumer := r.join()
			commit()
			r.ackAll(r.wantOffsets(consumer, c.want...))
			r.wantOnlyAcked(uint64(len(c.want)))
			r.open()
			r.step(Time{})
			r.wantOnlyAcked(uint64(len(c.want)))
		})
	}
}

func TestGroupOmitsARelocatedReservedKey(t *testing.T) {
	r := newStateRig(t)
	r.create(nil)
	r.push(keyed(checkpointKey), keyed("a"))
	r.overwrite()
	r.compactCache()
	r.wantRelocated(1)
	if i := r.info(); i.Ready != 0 {
		t.Errorf("the group is %+v, want no record to wait", i)
	}
}

func TestExpiredLeaseBecomesNoDeadLetter(t *testing.T) {
	r := newStateRig(t)
	r.create(func(s *batch.GroupSettings) { s.DeadExpired = true })
	r.push(batch.Record{Key: []byte(leaseKey), TTL: time.Second})
	for range 3 {
		r.now += group.SweepEvery
		r.step(Time{})
	}
	if i := r.info(); i.Dead != 0 {
		t.Errorf("the group is %+v, want no dead letter", i)
	}
	r.wantOffsets(r.join())
	r.wantOnlyAcked(0)
}

func TestQueueDeliversReservedKeys(t *testing.T) {
	r := newGroupRig(t, Config{KeepUnsettled: true})
	r.create(nil)
	r.push(keyed(checkpointKey))
	r.wantOffsets(r.join(), 0)
}
