// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/kafka/internal/groupstore"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
)

// respondLate serves one lane. Each response takes roundTrip, and they follow each other by at least spacing.
func respondLate(t *testing.T, broker *session.MemoryListener, roundTrip, spacing time.Duration, responses map[wire.Type]wire.Frame) {
	conn, err := broker.Accept(t.Context())
	if err != nil {
		return
	}
	lane, err := conn.AcceptLane(t.Context())
	if err != nil {
		return
	}
	defer lane.Reset(0)
	due := time.Now()
	for {
		h, err := lane.ReadHeader()
		if err != nil || lane.Skip(h.Size) != nil {
			return
		}
		delay := max(roundTrip, time.Until(due)+spacing)
		due = time.Now().Add(delay)
		time.AfterFunc(delay, func() { lane.SendFrame(h.Corr, responses[h.Type]) })
	}
}

func TestOperatorMeasuresManyPartitionsOfAFarBroker(t *testing.T) {
	const partitions, roundTrip = 64, 800 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		broker := session.ListenMemory(session.Config{})
		defer broker.Close()
		log := batch.LogID{1}
		go respondLate(t, broker, roundTrip, roundTrip/16, map[wire.Type]wire.Frame{
			wire.TypeHello:   &wire.HelloOk{Version: wire.Version, Features: wire.CommonFeatures},
			wire.TypeAuth:    &wire.AuthOk{},
			wire.TypeOffsets: &wire.OffsetsOk{},
			wire.TypeLookup: &wire.LogInfo{
				Log: log, Name: "a/b/t", Keep: wire.KeepAll, Shards: slices.Repeat([]wire.Route{{Address: "b1:1", Generation: 1}}, partitions),
			},
		})
		o := NewOperator([]string{"b1:1"}, "token", func(ctx context.Context, _ string) (session.Conn, error) {
			return broker.Dial(ctx, &net.TCPAddr{})
		})
		defer o.Close()
		g := &groupstore.Group{Name: groupstore.Name{Tenant: "a", Namespace: "b"}, Offsets: map[groupstore.Partition]groupstore.Offset{}}
		for shard := range uint32(partitions) {
			g.Offsets[groupstore.Partition{Log: log, Shard: shard}] = groupstore.Offset{Topic: "t"}
		}
		start := time.Now()
		measured := 0
		for _, row := range o.describe(t.Context(), g).Offsets {
			if row.Lag != nil {
				measured++
			}
		}
		if trips := int(time.Since(start) / roundTrip); measured != partitions || trips > 10 {
			t.Errorf("measured %d partitions in %d round trips", measured, trips)
		}
	})
}

// measureWithHoles returns the row of a commit at offset 5, in a partition that ends at 1e15+2. holes is the
// leader's response to a request for its holes.
func measureWithHoles(t *testing.T, holes wire.Frame) (row control.KafkaOffset) {
	synctest.Test(t, func(t *testing.T) {
		broker := session.ListenMemory(session.Config{})
		defer broker.Close()
		log := batch.LogID{1}
		go respondLate(t, broker, time.Millisecond, time.Millisecond, map[wire.Type]wire.Frame{
			wire.TypeHello:      &wire.HelloOk{Version: wire.Version, Features: wire.CommonFeatures},
			wire.TypeAuth:       &wire.AuthOk{},
			wire.TypeLookup:     &wire.LogInfo{Log: log, Name: "a/b/t", Keep: wire.KeepAll, Shards: []wire.Route{{Address: "b1:1", Generation: 1}}},
			wire.TypeOffsets:    &wire.OffsetsOk{Latest: 1e15 + 2},
			wire.TypeNextRecord: &wire.OffsetsOk{Latest: 1e15 + 2},
			wire.TypeHoleList:   holes,
		})
		o := NewOperator([]string{"b1:1"}, "token", func(ctx context.Context, _ string) (session.Conn, error) {
			return broker.Dial(ctx, &net.TCPAddr{})
		})
		defer o.Close()
		g := &groupstore.Group{
			Name:    groupstore.Name{Tenant: "a", Namespace: "b"},
			Offsets: map[groupstore.Partition]groupstore.Offset{{Log: log}: {Topic: "t", Offset: 5}},
		}
		if _, err := o.boundsOf(t.Context(), "a/b/t", groupstore.Partition{Log: log}); err != nil {
			t.Fatal(err)
		}
		row = o.describe(t.Context(), g).Offsets[0]
	})
	return row
}

func TestLagIsUnknownWithoutTheListOfSkips(t *testing.T) {
	listed := &wire.Holes{Ranges: []batch.OffsetRange{{From: 3, To: 1e15}}}
	if row := measureWithHoles(t, listed); row.Lag == nil || *row.Lag != 2 {
		t.Errorf("with the list, the row is %+v", row)
	}
	if row := measureWithHoles(t, &wire.Done{}); row.Lag != nil || row.Latest != nil {
		t.Errorf("after a response that is no list, the row is measured: %+v", row)
	}
}
