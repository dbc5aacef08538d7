// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"fmt"
	"testing"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

// bounded is credit for a fixed number of messages.
type bounded struct{ left int }

func (b *bounded) Take(n int) int          { n = min(n, b.left); b.left -= n; return n }
func (b *bounded) TakeStartable(n int) int { return b.Take(n) }
func (*bounded) Suspend() bool             { return false }
func (b *bounded) Give(n int)              { b.left += n }

// BenchmarkWorkOff measures the core's cost of delivering and settling a message, with 4 consumers.
func BenchmarkWorkOff(b *testing.B) {
	c := New(Config{Node: "n", Generation: 1})
	var eff Effects
	now, flushed := int64(1), uint64(0)
	step := func(ev Event) {
		c.Step(now, ev, &eff)
		if n := len(eff.Append); n > 0 {
			flushed = eff.Append[n-1].Sequence() + 1
			c.Step(now, Flushed{Length: flushed}, &eff)
		}
	}
	s := batch.DefaultGroupSettings()
	step(&GroupCommand{group.Command{Op: group.Create, Name: "g", Group: 7, Settings: &s}})
	eff.Reset()
	builder := batch.NewBuilder(batch.Limits{})
	for range 1000 {
		_ = builder.Add(batch.Record{Value: make([]byte, 128)})
	}
	for range 4 {
		step(&JoinGroup{Group: "g", Consumer: native(group.Consumer{Credit: &bounded{1000}})})
		eff.Reset()
	}
	b.ReportAllocs()
	b.ResetTimer()
	for n := 0; n < b.N; n += 1000 {
		x, _ := builder.Build(0, 0, batch.None)
		step(&Publish{Batch: x})
		for _, a := range eff.Answers {
			if a.Err != nil {
				b.Fatal(a.Err)
			}
		}
		for len(eff.Hands) > 0 {
			var list []*group.Settlement
			for _, h := range eff.Hands {
				x := &group.Settlement{Group: 7, Generation: 1}
				for _, it := range h.Items {
					x.Tokens = append(x.Tokens, group.Token{Op: group.Ack, HandOut: it.HandOut, Offset: it.Offset})
				}
				list = append(list, x)
			}
			eff.Reset()
			step(&Settle{List: list})
		}
		eff.Reset()
		builder.Reset()
		for range 1000 {
			_ = builder.Add(batch.Record{Value: make([]byte, 128)})
		}
		now++
	}
	step(&Inspect{Look: func(v *group.View) {
		if i, _ := v.Info("g"); i.Totals.Acked == 0 || i.Ready+i.InFlight > 0 {
			b.Fatalf("%+v", i)
		}
	}})
}

// BenchmarkPushBesideFilteredGroups measures the core's cost per record with a group for each device.
func BenchmarkPushBesideFilteredGroups(b *testing.B) {
	const devices, perBatch = 10_000, 1000
	c := New(Config{Node: "n", Generation: 1, KeepUnsettled: true})
	var eff Effects
	step := func(ev Event) {
		c.Step(1, ev, &eff)
		c.Step(1, Flushed{Length: c.log.length}, &eff)
		eff.Reset()
	}
	var batches []batch.Batch
	builder := batch.NewBuilder(batch.Limits{})
	for i := range devices {
		step(&GroupCommand{group.Command{
			ID: [16]byte{1, byte(i), byte(i >> 8)}, Op: group.Create, Name: fmt.Sprint("g", i), Group: uint64(i + 1),
			Settings: settingsOf(matching(fmt.Sprintf("device/%d/#", i))),
		}})
		if err := builder.Add(keyed(fmt.Sprintf("device/%d/command", i))); err != nil {
			b.Fatal(err)
		}
		if (i+1)%perBatch == 0 {
			built, err := builder.Build(0, 0, batch.None)
			if err != nil {
				b.Fatal(err)
			}
			batches = append(batches, built)
			builder.Reset()
		}
	}
	b.ResetTimer()
	for i := 0; i < b.N; i += perBatch {
		step(&Publish{Batch: batches[i/perBatch%len(batches)]})
	}
}
