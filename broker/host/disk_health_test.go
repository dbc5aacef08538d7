// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

func TestFailingWritesAreReportedAndReadsContinue(t *testing.T) {
	for name, rule := range map[string]*faultfs.Rule{
		"read-only": {Ops: []faultfs.Op{faultfs.WriteAt, faultfs.Truncate, faultfs.Sync, faultfs.OpenFile}, Err: syscall.EROFS},
		"I/O error": {Ops: []faultfs.Op{faultfs.WriteAt}, Err: syscall.EIO},
		"quota":     {Ops: []faultfs.Op{faultfs.WriteAt}, Err: vfs.ErrFull},
	} {
		t.Run(name, func(t *testing.T) {
			fs, l := faultfs.Wrap(memfs.New(nil)), hosttest.Log(nil)
			r := hosttest.Start(t, fs, hosttest.NewPlane(l))
			s, a, corr := r.Shard(l.ID, 0), hosttest.NewAnswers(), uint64(0)
			stored := func() bool { corr++; return putBatch(t, s, a, corr, 1) == nil }
			hosttest.Eventually(t, "a write", stored)
			fs.Add(rule)
			if stored() {
				t.Fatal("the write succeeded")
			}
			if got := r.Host.Report(); len(got.Unwritable) != 1 || len(got.Unwell) != 1 || !strings.Contains(got.Unwell[0].Reason, rule.Err.Error()) {
				t.Errorf("report: %+v", got)
			}
			if r.Host.Heartbeat().Unfit == "" {
				t.Error("the heartbeat does not report it")
			}
			checkAcked(t, s, a)
			fs.Clear()
			hosttest.Eventually(t, "writes to resume", stored)
			if got := r.Host.Report(); len(got.Unwritable)+len(got.Unwell) != 0 {
				t.Errorf("report after recovery: %+v", got)
			}
		})
	}
}

func TestHungDiskIsReported(t *testing.T) {
	for _, op := range []faultfs.Op{faultfs.Sync, faultfs.WriteAt} {
		synctest.Test(t, func(t *testing.T) {
			fs, l := faultfs.Wrap(memfs.New(nil)), hosttest.Log(nil)
			r := hosttest.Start(t, fs, hosttest.NewPlane(l))
			s, a := r.Shard(l.ID, 0), hosttest.NewAnswers()
			if err := putBatch(t, s, a, 1, 1); err != nil {
				t.Fatal(err)
			}
			fs.Add(&faultfs.Rule{Ops: []faultfs.Op{op}, Max: 1, Hook: func(faultfs.Call) { time.Sleep(10 * time.Second) }})
			if err := s.Submit(hosttest.Request(t, a, 2)); err != nil {
				t.Fatal(err)
			}
			for i, want := range []int{0, 1, 0} {
				time.Sleep(4 * time.Second)
				if got := r.Host.Report().Unwritable; len(got) != want {
					t.Errorf("%s, after %d s: %v", op, 4*(i+1), got)
				}
			}
		})
	}
}

func TestFailingExpiryIsNotRetriedInATightLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, l := faultfs.Wrap(memfs.New(nil)), hosttest.Log(hosttest.KeepNewest)
		h := hosttest.Hold(t, hosttest.Start(t, fs, hosttest.NewPlane(l)), l)
		if _, err := h.Send(batch.Record{Key: []byte("k"), Value: []byte("v"), TTL: time.Second}); err != nil {
			t.Fatal(err)
		}
		readOnly := &faultfs.Rule{Ops: []faultfs.Op{faultfs.WriteAt}, Err: syscall.EROFS}
		fs.Add(readOnly)
		time.Sleep(3 * time.Second)
		if n := readOnly.Seen(); n == 0 || n > 20 {
			t.Errorf("%d writes in 2 s", n)
		}
		fs.Clear()
	})
}

func TestRecoveryOfManyShardsLogsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := &faultfs.Rule{
			Ops: []faultfs.Op{faultfs.Stat}, Path: func(p string) bool { return strings.Contains(p, "/made/") },
			Hook: func(faultfs.Call) { time.Sleep(4 * time.Second) },
		}
		var out strings.Builder
		plane := hosttest.NewPlane(hosttest.Log(func(l *control.Log) { l.Shards = 2 }))
		hosttest.Start(t, faultfs.Wrap(memfs.New(nil), slow), plane, func(c *host.Config) {
			c.Logger = slog.New(slog.NewTextHandler(&out, nil))
		}).Stop()
		if !strings.Contains(out.String(), `"recovering shards" remaining=1`) {
			t.Errorf("log:\n%s", &out)
		}
	})
}
