// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"io"
	"strings"
	"testing"
	"time"

	"margay.dev/bench/internal/node"
	"margay.dev/client"
	"margay.dev/cluster/load"
	"margay.dev/cluster/margaytest"
)

// The opened objects exist on the node, and the node reports its memory. The amount is not checked,
// because the client shares the process.
func TestEach(t *testing.T) {
	n, err := node.New(margaytest.Start(t).Context())
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	for _, what := range []string{"connections", "lanes", "watches"} {
		o := &opened{node: n, transport: "quic"}
		defer o.close()
		before, err := n.Metrics(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		open, gauge := o.connections, "margay_connections"
		switch what {
		case "lanes":
			open, gauge = o.lanes, "margay_subscriptions"
		case "watches":
			open, gauge = o.watches, "margay_watches"
			if err := o.connections(t.Context(), 2); err != nil {
				t.Fatal(err)
			}
		}
		if err := open(t.Context(), 5); err != nil {
			t.Fatal(err)
		}
		after, err := n.Metrics(t.Context())
		if err != nil || after[gauge]-before[gauge] < 5 {
			t.Errorf("%s: %v before, %v after, %v", what, before[gauge], after[gauge], err)
		}
		if _, err := each(t.Context(), n, what, "quic", 3); err != nil {
			t.Error(err)
		}
	}
	if _, err := each(t.Context(), n, "nonsense", "quic", 3); err == nil {
		t.Error("an unknown operation was accepted, want an error")
	}
}

func TestRouting(t *testing.T) {
	var out bytes.Buffer
	if err := run(t.Context(), []string{"-measure", "routing"}, &out); err != nil {
		t.Fatal(err)
	}
	var r Routing
	if err := json.Unmarshal(out.Bytes(), &r); err != nil || r.Rate <= 0 {
		t.Errorf("%s, %v", out.String(), err)
	}
	if err := run(t.Context(), nil, io.Discard); err == nil {
		t.Error("run without a node succeeded, want an error")
	}
}

func TestCacheReads(t *testing.T) {
	n, err := node.New(margaytest.Start(t).Context())
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	c, err := n.Connect(t.Context(), "quic")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	r := &reader{node: n, client: c, keys: 100, duration: time.Millisecond}
	if got, err := r.getMany(t.Context()); err != nil || got.(load.Result).Messages < batchKeys {
		t.Errorf("getMany: %+v, %v", got, err)
	}
	if _, err := r.list(t.Context()); err != nil {
		t.Error(err)
	}
	if err := listAll(t.Context(), c.Cache("keys-100"), 101); err == nil {
		t.Error("listAll succeeded with a key missing, want an error")
	}
}

func TestFilteredGroups(t *testing.T) {
	n, err := node.New(margaytest.Start(t).Context())
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	spec := load.Spec{Messages: 503, Consumers: 10, MaxInFlight: 20}
	if r, err := consumeFiltered(t.Context(), n, "quic", spec, load.Options{}); err != nil || r.Messages != spec.Messages {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestShareRefusesForeignAndRepeatedMessages(t *testing.T) {
	s := share{group: 3, groups: 10, seen: make([]bool, 100)}
	for _, c := range []struct {
		number uint64
		ok     bool
	}{{13, true}, {3, true}, {13, false}, {14, false}, {103, false}} {
		if err := s.check(binary.LittleEndian.AppendUint64(nil, c.number)); (err == nil) != c.ok {
			t.Errorf("message %d: %v", c.number, err)
		}
	}
}

func TestCallsCheckTheirReplies(t *testing.T) {
	n, err := node.New(margaytest.Start(t).Context())
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	for _, inFlight := range []int{1, 64} {
		spec := load.Spec{InFlight: inFlight, Messages: 100}
		if r, err := measureCalls(t.Context(), n, "quic", spec, load.Options{}, echo); err != nil || r.Messages != 100 || r.Errors != 0 {
			t.Errorf("%d in flight: %+v, %v", inFlight, r, err)
		}
	}
	truncate := func(_ context.Context, m *client.Message) ([]byte, error) { return m.Value[1:], nil }
	r, err := measureCalls(t.Context(), n, "quic", load.Spec{InFlight: 1, Messages: 3}, load.Options{}, truncate)
	if err != nil || r.Errors != 3 || !strings.Contains(r.FirstError, "differs") {
		t.Errorf("wrong replies: %+v, %v", r, err)
	}
}
