// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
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
