// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/control"
)

// slowFreeing is a disk on which closing a deleted file blocks until resume is closed.
type slowFreeing struct {
	vfs.FS
	free    uint64
	resume  chan struct{}
	blocked atomic.Int32
}

func (d *slowFreeing) Free(string) (uint64, error) { return d.free, nil }

func (d *slowFreeing) OpenRead(name string) (vfs.File, error) {
	f, err := d.FS.OpenRead(name)
	if err != nil {
		return nil, err
	}
	return slowClosing{f, d, name}, nil
}

type slowClosing struct {
	vfs.File
	disk *slowFreeing
	name string
}

func (f slowClosing) Close() error {
	if _, err := f.disk.Stat(f.name); err != nil {
		f.disk.blocked.Add(1)
		<-f.disk.resume
	}
	return f.File.Close()
}

func TestDeletedSegmentsAreFreedInTheBackground(t *testing.T) {
	for name, tc := range map[string]struct {
		free uint64
		held int32
	}{"ample space": {1 << 40, 4}, "little space": {512 << 20, 0}} {
		t.Run(name, func(t *testing.T) {
			disk := &slowFreeing{FS: memfs.New(rand.New(rand.NewPCG(1, 1))), free: tc.free, resume: make(chan struct{})}
			defer close(disk.resume)
			l := hosttest.Log(func(l *control.Log) { l.SegmentBytes, l.MaxBytes = 5<<20, 10<<20 })
			h := hosttest.Hold(t, hosttest.Start(t, disk, hosttest.NewPlane(l)), l)
			hosttest.Eventually(t, "six segments to be deleted", func() bool {
				if _, err := h.Put("k", strings.Repeat("x", 1<<20)); err != nil {
					t.Fatal(err)
				}
				state, _ := h.Shard.LogState()
				return state.StartOffset >= 30 && disk.blocked.Load() >= tc.held
			})
			if n := disk.blocked.Load(); n != tc.held {
				t.Errorf("%d deleted segments are open, want %d", n, tc.held)
			}
		})
	}
}
