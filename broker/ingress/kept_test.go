// SPDX-License-Identifier: Apache-2.0

package ingress_test

import (
	"errors"
	"testing"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// startWithState returns a broker with the stream orders and the cache state, and a kept producer of that cache.
func startWithState(t *testing.T) (*front, control.Log, wire.KeptProducer) {
	f := startWith(t, hosttest.Log(nil), withGrants)
	state := hosttest.Log(func(l *control.Log) {
		l.Tenant, l.Namespace, l.Name, l.Keep = "default", "default", "state", control.KeepNewest
	})
	f.rig.Plane.Set(f.log, state)
	f.rig.Shard(state.ID, 0)
	return f, state, wire.KeptProducer{State: state.ID, Name: "p"}
}

func TestKeptPublishNeedsBothGrantsAndItsOwnID(t *testing.T) {
	f, _, kept := startWithState(t)
	const both = "default publish:default/default/orders write:default/default/state"
	for _, tc := range []struct {
		token    string
		producer uint64
		denied   bool
	}{
		{"default publish:default/default/orders read,publish:default/default/state", kept.ID(), true},
		{"default write:default/default/state", kept.ID(), true},
		{both, kept.ID() + 1, true},
		{both, kept.ID(), false},
	} {
		err := f.as(tc.token)(&wire.Publish{Log: f.log.ID, Kept: kept, Batch: keyedBatch(t, tc.producer, "k", "v")}, &wire.Published{})
		if isDenied(err) != tc.denied || (err != nil && !tc.denied) {
			t.Errorf("%+v: %v", tc, err)
		}
	}
}

func TestKeptRequestDependsOnGrantsAndNotOnTheTokensTenant(t *testing.T) {
	f, state, kept := startWithState(t)
	foreign := hosttest.Log(func(l *control.Log) { l.Tenant, l.Namespace, l.Name = "other", "default", "orders" })
	f.rig.Plane.Set(f.log, state, foreign)
	f.rig.Shard(foreign.ID, 0)
	for _, tc := range []struct {
		token   string
		output  control.Log
		allowed bool
	}{
		{"operators write:default/default/state", f.log, true},
		{"default read:default/default/state", f.log, false},
		{"default write:default/default/state", foreign, false},
		{"default write:default/default/state publish:other/default/orders", foreign, true},
	} {
		err := f.as(tc.token)(&wire.KeptRequest{Log: tc.output.ID, Producer: kept}, &wire.ProducerLast{})
		if (err == nil) != tc.allowed {
			t.Errorf("%s in tenant %s: %v", tc.token, tc.output.Tenant, err)
		}
	}
}

func TestOnlyTheMarkOfADeletionFreesKeptProducers(t *testing.T) {
	f, state, kept := startWithState(t)
	call := f.as("default *:*")
	publish := &wire.Publish{Log: f.log.ID, Kept: kept, Batch: keyedBatch(t, kept.ID(), "k", "v")}
	if err := call(publish, &wire.Published{}); err != nil {
		t.Fatal(err)
	}
	// lastAfter lets the broker see a catalog without a usable state cache. It then lists that again, as the restore
	// of an older catalog would, so that the producer can be read.
	lastAfter := func(logs ...control.Log) uint64 {
		f.rig.Plane.Set(logs...)
		hosttest.Eventually(t, "the refusal of the producer", func() bool { return errors.Is(call(publish, &wire.Published{}), code.PermissionDenied) })
		f.rig.Plane.Set(f.log, state)
		var last wire.ProducerLast
		hosttest.Eventually(t, "the return of the cache", func() bool { return call(&wire.KeptRequest{Log: f.log.ID, Producer: kept}, &last) == nil })
		return last.LastSequence
	}
	if last := lastAfter(f.log); last != 1 {
		t.Errorf("after the cache's absence, the last sequence is %d", last)
	}
	if err := call(publish, &wire.Published{}); err != nil { // only a live producer's duplicate is acknowledged
		t.Errorf("after the cache's absence, a duplicate: %v", err)
	}
	marked := state
	marked.Deleted = true
	if last := lastAfter(f.log, marked); last != 1 {
		t.Errorf("after the cache's deletion, the last sequence is %d", last)
	}
	if err := call(publish, &wire.Published{}); !errors.Is(err, code.OutOfOrder) {
		t.Errorf("a zombie's batch: %v", err)
	}
}
