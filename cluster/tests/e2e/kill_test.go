// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"margay.dev/cluster/process"
	"margay.dev/storage/segment"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

const (
	killShards       = 4
	killSegmentBytes = 4 << 10
	killPublishers   = 10
	killReaders      = 5
	batchRecords     = 20
	ackedPerRound    = 300 // the kill then interrupts the remaining publishes
)

// Kills at arbitrary moments lose no acknowledged record and store nothing twice. Publishers and
// readers resume automatically (S2, S3, S4, S5, S7, R1, R4).
func TestRepeatedKillsUnderLoad(t *testing.T) {
	t.Parallel()
	rounds, perRound := 5, 800
	if !testing.Short() {
		rounds, perRound = 20, 5000
	}
	p := process.Start(t, process.Config{})
	stream := create(t, p, control.StreamSpec{Name: "fire", Shards: new(killShards), SegmentBytes: new(int64(killSegmentBytes))})
	tr := newTraffic(t, p, "fire")
	for i := range killPublishers {
		tr.PublishAsync(p.Connect(), fmt.Sprintf("p%d", i), 3000)
	}
	tr.PublishBatches(p.Connect(), "batches", batchRecords)
	for i := range killReaders {
		tr.read(p.Connect(), fmt.Sprintf("tail-%d", i))
	}

	rng := rand.New(rand.NewPCG(3, 3))
	for round := range rounds {
		if round < killReaders {
			tr.read(p.Connect(), fmt.Sprintf("joined-in-round-%d", round))
		}
		tr.Allow(perRound)
		awaitProgress(t, tr, fmt.Sprintf("publishes to be acknowledged in round %d", round), ackedPerRound)
		p.Kill()
		killed := time.Now()
		if round%2 == 1 {
			killWhileItRecovers(p, rng)
		}
		p.Start()
		if time.Since(killed) < 2*time.Second {
			continue
		}
		for _, r := range tr.Readers {
			r.TakeDisconnects() // on a very slow machine, a client may have timed out
		}
	}
	tr.Allow(perRound)
	awaitProgress(t, tr, "publishes to be acknowledged after the last restart", ackedPerRound)
	tr.check()
	for _, r := range tr.Readers {
		for _, err := range idleTimeouts(r) {
			t.Errorf("reader %s detected a restart only by idle timeout: %v", r.Name, err)
		}
	}
	if exit := p.Stop(); exit.Code != 0 {
		t.Errorf("SIGTERM: %v\n%s", exit, exit.Stderr)
	}
	segmentsKeepTheirSize(t, p, stream)
}

// killWhileItRecovers starts the node a few times and kills it before, or just as, it becomes ready.
func killWhileItRecovers(p *process.Process, rng *rand.Rand) {
	for range 2 {
		p.Spawn()
		moment := time.NewTimer(time.Duration(rng.Int64N(int64(150 * time.Millisecond)))) // this times a fault; it does not wait for a condition
		select {
		case <-moment.C:
		case <-p.Ready():
		case <-p.Exited():
		}
		moment.Stop()
		p.Kill()
	}
}

// segmentsKeepTheirSize checks that no batch starts beyond the segment size, and that only the
// newest segment may lack records. A segment may grow to sixteen times its checkpoint, or a small
// segment size would produce more checkpoints than records. At the start of a generation, the
// opening batch comes between the decision to roll and the records.
func segmentsKeepTheirSize(t *testing.T, p *process.Process, stream control.Stream) {
	t.Helper()
	rolled := 0
	for shard, files := range segments(t, p, stream) {
		rolled += len(files) - 1
		for i, name := range files {
			data, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			records, checkpoint, opening := 0, 0, 0
			for at := segment.HeaderSize; at < len(data); {
				b, err := batch.CheckStored(data[at:])
				if err != nil {
					t.Fatalf("shard %s %s at %d: %v", shard, name, at, err)
				}
				if b.IsCheckpoint() {
					checkpoint += b.Size()
				} else if begins, most := at-segment.HeaderSize-checkpoint, max(killSegmentBytes, 16*checkpoint); begins > most+opening {
					t.Errorf("shard %s %s: a batch begins %d bytes after the checkpoint, want at most %d", shard, name, begins, most)
				}
				opening = 0
				if !b.IsControl() {
					records += b.Count()
				} else if !b.IsCheckpoint() {
					opening = b.Size()
				}
				at += b.Size()
			}
			if records == 0 && i < len(files)-1 {
				t.Errorf("shard %s %s holds no records and is not the newest", shard, name)
			}
		}
	}
	if rolled < 10 {
		t.Errorf("only %d segments were closed, want at least 10", rolled)
	}
}
