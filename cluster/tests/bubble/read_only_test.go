// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/control"
)

func TestReadsContinueIfDiskTurnsReadOnlyBeforeFlush(t *testing.T) {
	for _, fsync := range []string{control.FsyncAlways, control.FsyncInterval} {
		Run(t, 1, func(t *testing.T, b *Bubble) {
			n := b.Start()
			n.Create(control.StreamSpec{Name: "s", Keep: new(control.KeepNewest), Fsync: &fsync})
			c, api := n.Connect(), n.API()
			cache := c.Cache("s")
			must(cache.Put(soon(t), "flushed", []byte("v")))(t)
			time.Sleep(time.Second)

			// As on ext4 with errors=remount-ro, the failing flush makes the file system read-only.
			n.Faults().Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Max: 1, Err: syscall.EIO, Hook: func(faultfs.Call) {
				writes := []faultfs.Op{faultfs.Create, faultfs.OpenFile, faultfs.WriteAt, faultfs.Truncate}
				n.Faults().Add(&faultfs.Rule{Ops: writes, Err: syscall.EROFS})
			}})
			cache.PutAsync(t.Context(), "unflushed", []byte("v"))
			time.Sleep(10 * time.Second)

			must(cache.Get(soon(t), "flushed"))(t)
			must(firstRecord(soon(t), must(c.Subscribe(soon(t), "s", client.FromEarliest()))(t)))(t)
			if _, err := cache.Get(soon(t), "unflushed"); fsync == control.FsyncAlways && err == nil {
				t.Error("an unacknowledged write is visible")
			}
			if _, err := n.Connect().Cache("s").Put(soon(t), "k", []byte("v")); !strings.Contains(fmt.Sprint(err), "read-only") {
				t.Errorf("fsync %s: put: %v", fsync, err)
			}
			if s := must(api.Status(soon(t)))(t); s.Verdict != control.Degraded {
				t.Errorf("fsync %s: status %+v", fsync, s)
			}

			n.Faults().Clear()
			must(n.Connect().Cache("s").Put(soon(t), "k", []byte("v")))(t)
			must(cache.Get(soon(t), "flushed"))(t)
			if s := must(api.Status(soon(t)))(t); s.Verdict != control.Healthy {
				t.Errorf("fsync %s: status after recovery %+v", fsync, s)
			}
		})
	}
}
