// SPDX-License-Identifier: Apache-2.0

package spool

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/internal/audit"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestShardsOfACommandShareAnEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := start(t, newDisk(t), &plane{}, 0)
		for _, shard := range []uint32{2, 0, 5, 1} {
			b.run(trim("/a", shard, 10+int(shard)))
			time.Sleep(100 * time.Millisecond)
		}
		b.run(trim("/a", 0, 20)) // the same shard again, so another command
		b.Begin(trim("/a", 1, 20))(code.NotLeader)
		time.Sleep(time.Millisecond)
		b.Begin(trim("/b", 0, 1))(code.NotFound)
		time.Sleep(time.Millisecond)
		b.run(trim("/c", 0, 1))
		b.Begin(trim("/c", 1, 1))(code.Timeout)
		b.expect(time.Second,
			"acme/ann trim-records /a ok shards=0-2,5 before=10,11,12,15",
			"acme/ann trim-records /a ok failed=1 shards=0-1 before=20",
			"acme/ann trim-records /b not_found shards=0 before=1",
			"acme/ann trim-records /c outcome_unknown shards=0-1 before=1")
	})
}

func TestCallersAndRequestsShareNoEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := start(t, newDisk(t), &plane{}, 0)
		byBob, inOtherRequest := trim("/a", 1, 1), trim("/a", 2, 1)
		byBob.Actor, inOtherRequest.RequestID = "acme/bob", "r2"
		for _, c := range []audit.Command{trim("/a", 0, 1), byBob, inOtherRequest} {
			b.run(c)
			time.Sleep(time.Millisecond)
		}
		b.expect(time.Second,
			"acme/ann trim-records /a ok shards=0 before=1",
			"acme/bob trim-records /a ok shards=1 before=1",
			"acme/ann trim-records /a ok shards=2 before=1")
	})
}

func TestEntryWaitsForItsSlowestShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := start(t, newDisk(t), &plane{}, 0)
		b.run(trim("/a", 0, 1))
		finish := b.Begin(trim("/a", 1, 1))
		b.expect(time.Minute)
		finish(nil)
		b.expect(time.Second, "acme/ann trim-records /a ok shards=0-1 before=1")
	})
}

func TestEqualCommandsAreCountedAfterTheTenth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := start(t, newDisk(t), &plane{}, 0)
		var want []string
		for i := range 10 + 150 {
			b.run(trim("/a", 0, i))
			b.run(trim("/a", 1, i))
			time.Sleep(31 * time.Second)
			if i < 10 {
				want = append(want, fmt.Sprint("acme/ann trim-records /a ok shards=0-1 before=", i))
			}
		}
		want = append(want, "acme/ann trim-records /a ok shards=0-1 before=126 x117")
		b.expect(0, want...)
		want = append(want, "acme/ann trim-records /a ok shards=0-1 before=159 x33")
		b.expect(time.Hour, want...)
		b.run(trim("/a", 0, 999))
		b.expect(time.Second, append(want, "acme/ann trim-records /a ok shards=0 before=999")...)
	})
}

func TestCountingCannotFillTheSpool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := start(t, newDisk(t), &plane{}, 0)
		for range 11 {
			for log := range maxSummaries + 1 {
				b.run(trim(fmt.Sprint("/", log), 0, 1))
			}
			time.Sleep(30 * time.Second)
		}
		if got, want := len(b.plane.stored()), 10*(maxSummaries+1)+1; got != want {
			t.Errorf("the control plane has %d entries, want %d", got, want)
		}
	})
}

func TestStopForwardsOpenEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := start(t, newDisk(t), &plane{}, 0)
		b.run(trim("/a", 0, 1))
		b.stop()
		b.expect(0, "acme/ann trim-records /a ok shards=0 before=1")
		start(t, b.disk, b.plane, 0)
		time.Sleep(time.Minute)
		if b.plane.received != 1 {
			t.Errorf("the entry was sent %d times", b.plane.received)
		}
	})
}

func TestEntriesWaitThroughAnOutageAndRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &plane{down: true}
		disk := newDisk(t)
		var want []string
		for i := range 3 {
			b := start(t, disk, p, 0)
			b.run(trim(fmt.Sprint("/", i), 0, 1))
			want = append(want, fmt.Sprintf("acme/ann trim-records /%d ok shards=0 before=1", i))
			b.expect(time.Hour)
			disk = disk.Clone() // the process is killed
			b.stop()
		}
		b := start(t, disk, p, 0)
		time.Sleep(time.Hour)
		p.set(false, false)
		b.expect(5*time.Second, want...)
	})
}

func TestCrashBeforeTheResultLeavesTheCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := start(t, newDisk(t), &plane{}, 0)
		b.Begin(trim("/a", 0, 1))
		b.Begin(trim("/b", 0, 2))
		start(t, b.powerCut(), b.plane, 0).expect(time.Second,
			"acme/ann trim-records /a outcome_unknown shards=0 before=1",
			"acme/ann trim-records /b outcome_unknown shards=0 before=2")
	})
}

func TestFullSpoolCountsCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const commands = 7000
		b := start(t, newDisk(t), &plane{down: true}, 0)
		for i := range commands {
			b.run(trim(fmt.Sprint("/", i), 0, 1))
			b.run(trim(fmt.Sprint("/", i), 1, 1))
			if i%100 == 0 {
				time.Sleep(time.Second)
			}
		}
		time.Sleep(time.Second)
		if w := b.Warnings(); len(w) != 1 || !strings.Contains(w[0].Reason, "b1 is full") {
			t.Errorf("the warnings are %+v", w)
		}
		if !b.log.has("cannot take", "actor=acme/ann", fmt.Sprint("resource=/", commands-1)) {
			t.Error("the last command has no log line")
		}
		if info, err := b.disk.Stat(dataDir + "/" + FileName); err != nil || info.Size > 4<<20 {
			t.Errorf("the file has %d bytes: %v", info.Size, err)
		}
		b.plane.set(false, false)
		time.Sleep(time.Minute)
		entries := b.plane.stored()
		overflow := entries[max(0, slices.IndexFunc(entries, func(e control.AuditEntry) bool { return e.Action == audit.Overflow }))]
		if overflow.Action != audit.Overflow || len(entries)+overflow.Repeats != commands {
			t.Errorf("%d entries include %+v, and must account for %d commands", len(entries), overflow, commands)
		}
		b.run(trim("/later", 0, 1))
		time.Sleep(time.Second)
		if w := b.Warnings(); len(w) != 0 || len(b.plane.stored()) != len(entries)+1 {
			t.Errorf("after the outage there are %d more entries, and the warnings %+v", len(b.plane.stored())-len(entries), w)
		}
	})
}

func TestCommandsRunIfTheSpoolIsUnwritable(t *testing.T) {
	for _, op := range []faultfs.Op{faultfs.Create, faultfs.Size, faultfs.WriteAt, faultfs.Sync, faultfs.SyncDir} {
		synctest.Test(t, func(t *testing.T) {
			b := start(t, newDisk(t), &plane{}, 0, &faultfs.Rule{Ops: []faultfs.Op{op}, Err: syscall.EIO})
			began := time.Now()
			b.run(trim("/a", 0, 1))
			if w := b.Warnings(); len(w) != 1 || !strings.Contains(w[0].Reason, "cannot be written") || time.Since(began) > 0 {
				t.Errorf("%s: after %v the warnings are %+v", op, time.Since(began), w)
			}
			if !b.log.has("not on disk", "actor=acme/ann", "resource=/a") {
				t.Errorf("%s: the command has no log line", op)
			}
			first := "acme/ann trim-records /a ok shards=0 before=1"
			b.expect(time.Second, first)

			b.plane.set(true, false)
			b.run(trim("/b", 0, 1))
			time.Sleep(time.Second)
			b.faults.Clear()
			time.Sleep(10 * time.Second)
			if w := b.Warnings(); len(w) != 0 {
				t.Errorf("%s: after the repair the warnings are %+v", op, w)
			}
			start(t, b.powerCut(), b.plane, 0).expect(time.Second, first, "acme/ann trim-records /b ok shards=0 before=1")
		})
	}
}

func TestDiskThatHangsDelaysOnlyTheFirstCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		resume := make(chan struct{})
		defer close(resume)
		b := start(t, newDisk(t), &plane{}, 0, &faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Hook: func(faultfs.Call) { <-resume }})
		began := time.Now()
		b.run(trim("/a", 0, 1))
		time.Sleep(time.Millisecond)
		b.run(trim("/b", 0, 1))
		if w := b.Warnings(); len(w) != 1 || time.Since(began) > 3*time.Second {
			t.Errorf("after %v the warnings are %+v", time.Since(began), w)
		}
		b.expect(time.Second, "acme/ann trim-records /a ok shards=0 before=1", "acme/ann trim-records /b ok shards=0 before=1")
	})
}

func TestSpoolNeedsNoSpaceOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := start(t, newDisk(t), &plane{}, smallHalf)
		b.disk.SetCapacity(b.disk.Used())
		for i := range 100 { // both halves are used several times
			b.run(trim(fmt.Sprint("/", i), 0, 1))
			time.Sleep(time.Second)
		}
		if b.log.has("level=WARN") {
			t.Errorf("the log has a warning:\n%s", &b.log.text)
		}
	})
}

func TestLogLineOutlastsTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := start(t, newDisk(t), &plane{down: true}, 0)
		b.run(trim("/a", 0, 7))
		time.Sleep(time.Second)
		b.powerCut()
		start(t, newDisk(t), b.plane, 0).expect(time.Minute)
		if !b.log.has("audit entry", "actor=acme/ann", "address=10.0.0.7", "action=trim-records", "resource=/a", "before=7", "result=ok") {
			t.Errorf("the log lacks the entry:\n%s", &b.log.text)
		}
	})
}

func TestConcurrentCommandsShareFlushes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		flushes := &faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Hook: func(faultfs.Call) { time.Sleep(10 * time.Millisecond) }}
		b := start(t, newDisk(t), &plane{}, 0, flushes)
		var commands sync.WaitGroup
		for i := range 100 {
			commands.Go(func() { b.run(trim(fmt.Sprint("/", i), 0, 1)) })
		}
		commands.Wait()
		time.Sleep(time.Second)
		if n := len(b.plane.stored()); flushes.Seen() > 3 || n != 100 {
			t.Errorf("%d entries took %d flushes", n, flushes.Seen())
		}
	})
}

func TestFileOfALaterReleaseIsLeftAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, name := newDisk(t), dataDir+"/"+FileName
		later := appendLine(nil, "", header{Version: 2, Epoch: 1})
		if err := vfs.WriteFile(disk, name, later); err != nil {
			t.Fatal(err)
		}
		b := start(t, disk, &plane{}, 0)
		b.run(trim("/a", 0, 1))
		b.expect(time.Second, "acme/ann trim-records /a ok shards=0 before=1")
		if left, _ := vfs.ReadFile(disk, name, 1<<20); !slices.Equal(left, later) || len(b.Warnings()) != 1 {
			t.Errorf("the file is %q, and the warnings are %+v", left, b.Warnings())
		}
	})
}

func TestFailedAppendIsWrittenAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := start(t, newDisk(t), &plane{down: true}, 0)
		b.run(trim("/a", 0, 1))
		time.Sleep(time.Second)
		b.faults.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Max: 1, Err: syscall.EIO})
		b.Begin(trim("/b", 0, 1))
		time.Sleep(time.Minute)
		start(t, b.powerCut(), b.plane, 0).expect(time.Second,
			"acme/ann trim-records /a ok shards=0 before=1",
			"acme/ann trim-records /b outcome_unknown shards=0 before=1")
	})
}
