// SPDX-License-Identifier: Apache-2.0

package shardlog_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/shard"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// increment returns a request that adds delta to the key n, as the given sequence of one producer.
func increment(h *hosttest.Holder, sequence uint64, delta string) *host.Request {
	h.T.Helper()
	record := batch.Record{Key: []byte("n"), Value: []byte(delta), Timestamp: 1}
	b := batch.NewBuilder(batch.Limits{})
	if err := b.Add(record); err != nil {
		h.T.Fatal(err)
	}
	made, err := b.Build(7, sequence, batch.None)
	if err != nil {
		h.T.Fatal(err)
	}
	h.Correlation++
	r := hosttest.RequestOf(h.T, h.Answers, h.Correlation, record)
	r.Buffer = append(make([]byte, r.Head), made...)
	r.Publish.Batch = batch.Batch(r.Buffer[r.Head:])
	r.Publish.Previous = sequence - 1
	r.Publish.Derives = []shard.Derive{{Op: shard.OpAdd}}
	return r
}

func add(h *hosttest.Holder, sequence uint64, delta string) (shard.Ack, *code.Error) {
	h.T.Helper()
	h.Keys()
	return hosttest.Ask(h.T, h.Shard, h.Answers, increment(h, sequence, delta))
}

// A retried increment returns the original sum, even after a restart.
func TestRetriedIncrementReturnsTheOriginalSum(t *testing.T) {
	fs := memfs.New(rand.New(rand.NewPCG(1, 1)))
	l := hosttest.Log(hosttest.KeepNewest)
	p := hosttest.NewPlane(l)
	r := hosttest.Start(t, fs, p)
	h := hosttest.Hold(t, r, l)
	for i, delta := range []string{"5", "7"} {
		if ack, err := add(h, uint64(i+1), delta); err != nil || len(ack.Sums) != 1 {
			t.Fatalf("%+v, %v", ack, err)
		}
	}
	for range 2 {
		if ack, err := add(h, 2, "7"); err != nil || !ack.Duplicate || fmt.Sprint(ack.Sums) != "[12]" {
			t.Fatalf("the retry: %+v, %v", ack, err)
		}
		h.Want("n", "12")
		r.Stop()
		r = hosttest.Start(t, fs, p)
		h = hosttest.Hold(t, r, l)
	}
}

func TestRetryOfAPendingIncrementReturnsItsSum(t *testing.T) {
	l := hosttest.Log(hosttest.KeepNewest)
	r := hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), hosttest.NewPlane(l))
	h := hosttest.Hold(t, r, l)
	h.Keys()
	original, retry := increment(h, 1, "5"), increment(h, 1, "5")
	// Submitted from the shard's loop, both are in its next round.
	err := h.Shard.Ask(hosttest.Within(t), func(*shard.Core) {
		for _, request := range []*host.Request{original, retry} {
			if err := h.Shard.Submit(request); err != nil {
				t.Error(err)
			}
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	hosttest.Eventually(t, "both responses", func() bool { return h.Answers.N.Load() == 2 })
	h.Answers.Mu.Lock()
	defer h.Answers.Mu.Unlock()
	if ack := h.Answers.Acks[h.Correlation]; !ack.Duplicate || fmt.Sprint(ack.Sums) != "[5]" {
		t.Fatalf("the retry: %+v, %v", ack, h.Answers.Errs)
	}
}

// After an error, the client would resend the increment until its timeout, ahead of its other writes.
func TestRetryOfACompactedIncrementIsAcknowledged(t *testing.T) {
	l := hosttest.Log(hosttest.KeepNewest)
	r := hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), hosttest.NewPlane(l))
	h := hosttest.Hold(t, r, l)
	for i, delta := range []string{"5", "7"} {
		if _, err := add(h, uint64(i+1), delta); err != nil {
			t.Fatal(err)
		}
	}
	hosttest.Eventually(t, "the first increment's segment to be deleted", func() bool {
		if _, err := h.Put("other", strings.Repeat("x", 4<<10)); err != nil {
			t.Fatal(err)
		}
		_, err := h.Shard.Find(0)
		return err != nil
	})
	if ack, err := add(h, 1, "5"); err != nil || !ack.Duplicate || ack.BaseOffset != 0 || len(ack.Sums) != 0 {
		t.Fatalf("the retry: %+v, %v", ack, err)
	}
	h.Want("n", "12")
}
