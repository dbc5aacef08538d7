// SPDX-License-Identifier: Apache-2.0

package queue_test

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/internal/delivery/queue"
	"margay.dev/broker/shard"
	"margay.dev/wire"
	"margay.dev/wire/await"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// browseAll reads all pages.
func (r *onDisk) browseAll(f wire.Browse) (out []wire.BrowsedMessage) {
	r.t.Helper()
	for pages := 0; ; pages++ {
		got, err := queue.Browse(r.t.Context(), r.shard(0), &f)
		if err != nil {
			r.t.Fatal(err)
		}
		if len(got.Messages) > int(f.Limit) || pages > 2000 || (got.More && f.HasAfter && got.Next <= f.After) {
			r.t.Fatalf("page %d after offset %d has %d messages and resumes at %d", pages, f.After, len(got.Messages), got.Next)
		}
		out = append(out, got.Messages...)
		if !got.More {
			return out
		}
		f.HasAfter, f.After = true, got.Next
	}
}

// states returns the state of each message, requested one at a time.
func (r *onDisk) states(delayed map[uint64]bool) map[uint64]wire.MessageState {
	r.t.Helper()
	is := map[group.State]wire.MessageState{
		group.StateReady: wire.MessageReady, group.StateDelayed: wire.MessageDelayed, group.StateInFlight: wire.MessageInFlight, group.StateDead: wire.MessageDead,
	}
	out := map[uint64]wire.MessageState{}
	if _, err := r.shard(0).Do(r.t.Context(), func(to any) shard.Event {
		return &shard.Inspect{Look: func(v *group.View) {
			for o := range r.shard(0).View().Ceiling {
				st, _ := v.StateOf("workers", o)
				if s := is[st.State]; s == wire.MessageReady && delayed[o] {
					out[o] = wire.MessageDelayed
				} else if s != 0 {
					out[o] = s
				}
			}
		}, To: to}
	}); err != nil {
		r.t.Fatal(err)
	}
	return out
}

// Browsing by state returns exactly the messages in that state, in order, for any page size and
// storage location.
func TestBrowseReturnsMessagesByState(t *testing.T) {
	onHost(t, func(t *testing.T, r *onDisk) {
		rng := rand.New(rand.NewPCG(4, 4))
		x := r.consume(150)
		delayed := map[uint64]bool{}
		next := uint64(0)
		for range 150 {
			recs := some(rng, 1+rng.IntN(3), 300)
			for i := range recs {
				if rng.IntN(4) == 0 {
					recs[i].Delay = time.Hour
					delayed[next+uint64(i)] = true
				}
			}
			if err := r.push(0, nil, recs...); err != nil {
				t.Fatal(err)
			}
			next += uint64(len(recs))
			for _, m := range x.poll() {
				switch rng.IntN(12) {
				case 0:
					x.settle(wire.SettleReject, m)
				case 1, 2, 3, 4, 5, 6:
					x.settle(wire.SettleAck, m)
				case 7: // it is redelivered soon
					x.settle(wire.SettleNack, m)
				}
			}
		}
		// About half of the messages wait, so only further garbage makes compaction certain.
		await.True(t, "compaction to relocate messages", func() bool {
			if err := r.push(0, nil, some(rng, 8, 300)...); err != nil {
				t.Fatal(err)
			}
			next += 8
			for _, m := range x.poll() {
				x.settle(wire.SettleAck, m)
			}
			return r.shard(0).View().Start.Offset > 0
		})
		x.lane.Flow(&wire.Flow{})
		for _, m := range x.poll() {
			if rng.IntN(3) == 0 {
				x.settle(wire.SettleRelease, m)
			}
		}
		is := r.states(delayed)
		for states := wire.MessageState(1); states < wire.MessageRecord; states++ {
			for _, limit := range []uint32{1, 7, 1000} {
				var want []uint64
				for o := range next {
					if is[o]&states != 0 {
						want = append(want, o)
					}
				}
				var got []uint64
				for _, m := range r.browseAll(wire.Browse{Group: "workers", States: states, Limit: limit, Filter: wire.Filter{Kind: wire.FilterAll}}) {
					got = append(got, m.Offset)
					if m.State != is[m.Offset] {
						t.Errorf("%d is %v, want %v", m.Offset, m.State, is[m.Offset])
					}
				}
				if !slices.Equal(got, want) {
					t.Errorf("in %b, %d at a time: got %v, want %v", states, limit, got, want)
				}
			}
		}
		all := r.browseAll(wire.Browse{States: wire.MessageRecord, Limit: 9, Filter: wire.Filter{Kind: wire.FilterAll}})
		for _, m := range all {
			delete(is, m.Offset)
		}
		if len(is) > 0 {
			t.Errorf("the log's records lack %v", is)
		}
	})
}

// interrupted is a shard that calls before ahead of its first read.
type interrupted struct {
	*host.Shard
	before func()
}

func (s *interrupted) interrupt() {
	if before := s.before; before != nil {
		s.before = nil
		before()
	}
}

func (s *interrupted) Find(offset uint64) (uint64, error) {
	s.interrupt()
	return s.Shard.Find(offset)
}

// listings are the requests that must return the dead letters of [onDisk.rejectThree].
var listings = map[string]wire.Browse{
	"dead letters": {Group: "workers", States: wire.MessageDead, Limit: 10, Filter: wire.Filter{Kind: wire.FilterAll}},
	"records":      {States: wire.MessageRecord, Limit: 10, Filter: wire.Filter{Kind: wire.FilterExact, Value: "bad"}},
}

// rejectThree makes the first three messages dead letters. The result compacts the log until they
// are relocated.
func (r *onDisk) rejectThree() (relocate func()) {
	x := r.consume(100)
	work := func(op wire.SettleOp, records ...batch.Record) {
		if err := r.push(0, nil, records...); err != nil {
			r.t.Fatal(err)
		}
		for _, m := range x.poll() {
			x.settle(op, m)
		}
	}
	work(wire.SettleReject, slices.Repeat([]batch.Record{{Key: []byte("bad"), Value: []byte("v")}}, 3)...)
	return func() {
		await.True(r.t, "compaction to relocate the dead letters", func() bool {
			work(wire.SettleAck, batch.Record{Value: make([]byte, 8<<10)})
			return r.shard(0).View().Start.Offset >= 3
		})
		synctest.Wait()
	}
}

// browseThree requests pages until it has the last, and fails the test unless they have three
// messages. It returns the error of a page.
func browseThree(t *testing.T, s queue.Shard, f wire.Browse) error {
	t.Helper()
	var offsets []uint64
	for more := true; more; {
		page, err := queue.Browse(t.Context(), s, &f)
		if err != nil {
			return err
		}
		for _, m := range page.Messages {
			offsets = append(offsets, m.Offset)
		}
		more, f.HasAfter, f.After = page.More, true, page.Next
	}
	if !slices.Equal(offsets, []uint64{0, 1, 2}) {
		t.Errorf("listed the offsets %v, want 0 to 2", offsets)
	}
	return nil
}

func TestListingFollowsMessagesThatAreRelocatedMeanwhile(t *testing.T) {
	for name, f := range listings {
		t.Run(name, func(t *testing.T) {
			onHost(t, func(t *testing.T, r *onDisk) {
				if err := browseThree(t, &interrupted{r.shard(0), r.rejectThree()}, f); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestListingWaitsForTheIndexOfRelocatedMessages(t *testing.T) {
	for name, f := range listings {
		t.Run(name, func(t *testing.T) {
			onHost(t, func(t *testing.T, r *onDisk) {
				r.rejectThree()()
				free := r.rig.FillHistory() // the index is built in the history pool
				r.reopen()
				if err := browseThree(t, withoutPool{r.shard(0), r.shard(0)}, f); !errors.Is(err, code.Opening) {
					t.Errorf("got %v, want Opening", err)
				}
				free()
				synctest.Wait()
				if err := browseThree(t, r.shard(0), f); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// withoutPool is a shard whose listings do not wait for the history pool.
type withoutPool struct {
	queue.Shard
	relocations
}

type relocations interface {
	Relocated(ctx context.Context, from uint64, limit int) (*shard.RelocatedPage, error)
}

func TestListingHasMessagesThatCannotBeDecompressed(t *testing.T) {
	// A pooled zstd decoder has a channel of this test's bubble. Two collections empty the pool.
	defer runtime.GC()
	defer runtime.GC()
	onHost(t, func(t *testing.T, r *onDisk) {
		builder := batch.NewBuilder(batch.Limits{})
		for range 3 {
			if err := builder.Add(batch.Record{Key: []byte("bad"), Value: make([]byte, 1000)}); err != nil {
				t.Fatal(err)
			}
		}
		b, err := builder.Build(0, 0, batch.Zstd)
		if err != nil {
			t.Fatal(err)
		}
		// See docs/formats/batch.md: this breaks the body's magic number, and repairs the checksum.
		b[batch.HeaderSize+binary.LittleEndian.Uint32(b[92:])]++
		binary.LittleEndian.PutUint32(b[48:], crc32.Checksum(b[52:], crc32.MakeTable(crc32.Castagnoli)))
		if _, err := r.shard(0).Do(t.Context(), func(to any) shard.Event { return &shard.Publish{Batch: b, To: to} }); err != nil {
			t.Fatal(err)
		}
		r.consume(1) // the lane rejects each message that it cannot slice from its batch
		await.True(t, "three dead letters", func() bool { return r.info(0).Dead == 3 })
		for _, f := range listings {
			if err := browseThree(t, r.shard(0), f); err != nil {
				t.Error(err)
			}
		}
	})
}

// Reschedule and cancel look their messages up.
func TestLookupFindsRelocatedMessages(t *testing.T) {
	onHost(t, func(t *testing.T, r *onDisk) {
		offsets := []uint64{0, 1, 2, 1 << 40}
		found, err := queue.Messages(t.Context(), &interrupted{r.shard(0), r.rejectThree()}, offsets)
		if err != nil || len(found) != 3 {
			t.Errorf("during a compaction: got %v, %v; want three messages", found, err)
		}
		r.rig.FillHistory()
		r.reopen()
		if found, err := queue.Messages(t.Context(), r.shard(0), offsets); !errors.Is(err, code.Opening) {
			t.Errorf("without the index: got %v, %v; want Opening", found, err)
		}
	})
}
