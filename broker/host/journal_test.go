// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/control"
)

func TestShardsShareFlushesAndSurviveAPowerCut(t *testing.T) {
	const shards, rounds = 60, 5
	synctest.Test(t, func(t *testing.T) {
		mem := memfs.New(nil)
		fs, plane := faultfs.Wrap(mem), hosttest.NewPlane()
		l := hosttest.Log(func(l *control.Log) { l.Shards = shards })
		plane.Set(l)
		r := hosttest.Start(t, fs, plane)
		answers := make([]*hosttest.Answers, shards)
		for i := range answers {
			answers[i] = hosttest.NewAnswers()
			if err := putBatch(t, r.Shard(l.ID, uint32(i)), answers[i], 1, 1); err != nil {
				t.Fatal(err)
			}
		}
		flushes := &faultfs.Rule{
			Ops: []faultfs.Op{faultfs.Sync}, Hook: func(faultfs.Call) { time.Sleep(2 * time.Millisecond) },
			Path: func(name string) bool { return strings.HasSuffix(name, ".seg") || strings.HasSuffix(name, "journal") },
		}
		fs.Add(flushes)
		for round := range uint64(rounds) {
			for i, a := range answers {
				if err := r.Shard(l.ID, uint32(i)).Submit(hosttest.Request(t, a, round+2)); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(50 * time.Millisecond)
		}
		if n := flushes.Seen(); n > 8*rounds {
			t.Errorf("%d rounds over %d shards took %d flushes", rounds, shards, n)
		}

		before := mem.Crash(nil)
		time.Sleep(5 * time.Second)
		if stats := r.Dir.Journal().Stats(); stats.Bytes != 0 {
			t.Errorf("an idle journal was not emptied: %+v", stats)
		}
		after := mem.Crash(nil)
		r.Stop()
		for _, disk := range []*memfs.FS{before, after} {
			r := hosttest.Start(t, disk, plane)
			for i := range uint32(shards) {
				if n := len(hosttest.Records(t, r.Shard(l.ID, i))); n != rounds+1 {
					t.Errorf("shard %d has %d records after the power cut, want %d", i, n, rounds+1)
				}
			}
			r.Stop()
		}
	})
}

func TestJournalThatIsNeverIdleIsWrittenBack(t *testing.T) {
	const shards = 12
	synctest.Test(t, func(t *testing.T) {
		mem := memfs.New(nil)
		fs, plane := faultfs.Wrap(mem), hosttest.NewPlane()
		l := hosttest.Log(func(l *control.Log) { l.Shards = shards })
		plane.Set(l)
		r := hosttest.Start(t, fs, plane)
		defer r.Stop()
		fs.Add(&faultfs.Rule{
			Ops: []faultfs.Op{faultfs.Sync}, Hook: func(faultfs.Call) { time.Sleep(2 * time.Millisecond) },
			Path: func(name string) bool { return strings.HasSuffix(name, ".seg") || strings.HasSuffix(name, "journal") },
		})
		answers := make([]*hosttest.Answers, shards)
		for i := range answers {
			answers[i] = hosttest.NewAnswers()
		}
		var writeBacks int
		var before uint64
		for round := range uint64(100) { // 70 s
			for i, a := range answers {
				if err := r.Shard(l.ID, uint32(i)).Submit(hosttest.Request(t, a, round+1)); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(700 * time.Millisecond)
			now := r.Dir.Journal().Stats().Bytes
			if now < before {
				writeBacks++
			}
			before = now
		}
		if writeBacks != 2 {
			t.Errorf("the journal was written back %d times, want once in 30 s", writeBacks)
		}
	})
}
