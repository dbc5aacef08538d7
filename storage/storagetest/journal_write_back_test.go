// SPDX-License-Identifier: Apache-2.0

package storagetest_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs/faultfs"
)

func TestWriteBackFlushesEightSegmentsAtOnce(t *testing.T) {
	for simulated, want := range map[bool]time.Duration{false: 3 * time.Second, true: 24 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			r := newJournalRig(t, 24, 1<<20)
			for _, s := range r.shards {
				r.publish(s, 1)
			}
			j := r.dir.Journal()
			if !simulated {
				j.Configure(storage.JournalOptions{Bytes: r.bytes, Sharers: 1})
			}
			var flushes atomic.Int32
			r.fs.Add(&faultfs.Rule{
				Ops: []faultfs.Op{faultfs.Sync}, Path: func(name string) bool { return strings.HasSuffix(name, segment.Suffix) },
				Hook: func(faultfs.Call) {
					flushes.Add(1)
					time.Sleep(time.Second)
				},
			})
			began := time.Now()
			j.WriteBack()
			if took := time.Since(began); took != want || flushes.Load() != 24 || j.Stats().Bytes != 0 {
				t.Errorf("simulated %t: %d flushes took %v, want %v, and left %+v", simulated, flushes.Load(), took, want, j.Stats())
			}
			r.fs.Clear()
			r.checkPowerCut()
		})
	}
}
