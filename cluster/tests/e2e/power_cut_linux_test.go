// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"margay.dev/cluster/process"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// The ioctl that stops a file system, and its flag that also drops what is not yet in the file system's log.
const (
	ext4Shutdown   = 0x8004587d
	ext4NoLogFlush = 2
)

// loopDisk is an ext4 file system on a loop device, over a file that belongs to one test.
type loopDisk struct {
	t            *testing.T
	image, mount string
	mounted      bool
}

func newLoopDisk(t *testing.T) *loopDisk {
	t.Helper()
	if testing.Short() {
		t.Skip("it mounts a file system, and takes several seconds")
	}
	if os.Geteuid() != 0 {
		t.Skip("mounting a loop device needs root")
	}
	dir, err := filepath.EvalSymlinks(t.TempDir())
	d := &loopDisk{t: t, image: filepath.Join(dir, "disk.img"), mount: filepath.Join(dir, "mount")}
	if err = errors.Join(err, os.Mkdir(d.mount, 0o700), os.WriteFile(d.image, nil, 0o600), os.Truncate(d.image, 2<<30)); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("mkfs.ext4", "-q", "-F", "-E", "lazy_journal_init=1", d.image).CombinedOutput(); err != nil {
		t.Skipf("cannot create an ext4 file system: %v %s", err, out)
	}
	t.Cleanup(d.unmount)
	if err := d.attach(); err != nil {
		t.Skipf("loop devices are unavailable: %v", err)
	}
	return d
}

// attach mounts the image. The kernel frees its loop device when it is unmounted.
func (d *loopDisk) attach() error {
	// With the default of 5 s, ext4 would soon commit what the node has failed to flush.
	if out, err := exec.Command("mount", "-t", "ext4", "-o", "loop,commit=600", d.image, d.mount).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	d.mounted = true
	return nil
}

func (d *loopDisk) unmount() {
	if !d.mounted {
		return
	}
	d.mounted = false
	if err := unix.Unmount(d.mount, 0); err != nil {
		d.t.Errorf("unmount %s: %v", d.mount, errors.Join(err, unix.Unmount(d.mount, unix.MNT_DETACH)))
	}
}

// cut stops the file system, which loses everything that was not flushed.
func (d *loopDisk) cut() {
	d.t.Helper()
	root, err := os.Open(d.mount)
	if err != nil {
		d.t.Fatal(err)
	}
	defer root.Close()
	// Without the mount, the ioctl would stop the machine's own file system.
	var stat unix.Stat_t
	err = unix.Fstat(int(root.Fd()), &stat)
	backing, readErr := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/loop/backing_file", unix.Major(stat.Dev), unix.Minor(stat.Dev)))
	if err = errors.Join(err, readErr); err != nil || strings.TrimSpace(string(backing)) != d.image {
		d.t.Fatalf("%s is backed by %q and not by this test's image: %v", d.mount, backing, err)
	}
	if err := unix.IoctlSetPointerInt(int(root.Fd()), ext4Shutdown, ext4NoLogFlush); err != nil {
		d.t.Fatalf("stop the file system: %v", err)
	}
}

// reboot kills the node after a cut, and mounts what the disk has.
func (d *loopDisk) reboot(p *process.Process) {
	d.t.Helper()
	p.Kill()
	d.unmount()
	if err := d.attach(); err != nil {
		d.t.Fatal(err)
	}
}

// publishUntilCut cuts the power under concurrent publishers, and returns the values that were
// acknowledged before that.
func publishUntilCut(t *testing.T, d *loopDisk, p *process.Process, round, atLeast int) []string {
	t.Helper()
	var (
		mu      sync.Mutex
		acked   []string
		writers sync.WaitGroup
	)
	snapshot := func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(acked)
	}
	c := p.Connect()
	defer c.Close()
	defer writers.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for w := range 16 {
		publisher := c.Publisher("s")
		writers.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				value := fmt.Sprintf("%d-%d-%d", round, w, i)
				if _, err := publisher.Publish(ctx, record(value, value)); err == nil {
					mu.Lock()
					acked = append(acked, value)
					mu.Unlock()
				}
			}
		})
	}
	await.True(t, "enough records are acknowledged", func() bool { return len(snapshot()) >= atLeast })
	before := snapshot()
	d.cut()
	d.reboot(p)
	return before
}

// flipJournalBits flips one bit in each frame of a stopped node's journal.
func flipJournalBits(t *testing.T, p *process.Process) {
	t.Helper()
	name := filepath.Join(p.Data(), "journal")
	file, err := os.ReadFile(name)
	if errors.Is(err, os.ErrNotExist) {
		t.Log("the shards have shared no flush, so there is no journal")
		return
	}
	if err != nil {
		t.Fatal(err)
	}
	for at := 0; at < len(file); at += 512 {
		if string(file[at:at+4]) == "MGJF" {
			file[at+at/512%200] ^= 1 // in the frame's header, an entry's header or a batch
		}
	}
	if err := os.WriteFile(name, file, 0o600); err != nil {
		t.Fatal(err)
	}
}

// lostInPowerCuts returns how many acknowledged records are missing after some power cuts.
func lostInPowerCuts(t *testing.T, fsync string, rounds int) (lost int) {
	t.Helper()
	d := newLoopDisk(t)
	p := process.Start(t, process.Config{Data: filepath.Join(d.mount, "data")})
	p.Must(nil, "stream", "create", "s", "--shards", "8", "--segment-bytes", "64KiB", "--fsync", fsync)
	var acked []string
	for round := range rounds {
		acked = append(acked, publishUntilCut(t, d, p, round, 500*(round+1))...)
		if round%2 == 1 {
			flipJournalBits(t, p)
		}
		p.Start()
	}
	stored := map[string]int{}
	for _, value := range values(readAll(t, p.Connect(), "s")) {
		if stored[value]++; stored[value] > 1 {
			t.Errorf("record %s is stored twice", value)
		}
	}
	for _, value := range acked {
		if stored[value] == 0 {
			lost++
		}
	}
	t.Logf("fsync %s: %d power cuts lost %d of %d acknowledged records", fsync, rounds, lost, len(acked))
	return lost
}

func TestPowerCutsOfExt4LoseNoAcknowledgedRecord(t *testing.T) {
	if lost := lostInPowerCuts(t, control.FsyncAlways, 5); lost > 0 {
		t.Errorf("%d acknowledged records are lost", lost)
	}
}

// This is the control: it shows that the method loses what was not flushed.
func TestPowerCutOfExt4LosesUnflushedRecords(t *testing.T) {
	if lostInPowerCuts(t, control.FsyncNever, 1) == 0 {
		t.Error("no record is lost, so the other power cuts prove nothing")
	}
}

func TestFilesOfTheFirstStartSurviveAPowerCutOfExt4(t *testing.T) {
	d := newLoopDisk(t)
	p := process.Start(t, process.Config{Data: filepath.Join(d.mount, "var", "data")})
	read := func() map[string]string {
		files := map[string]string{}
		err := filepath.WalkDir(p.Data(), func(name string, entry os.DirEntry, err error) error {
			if err != nil || !entry.Type().IsRegular() || entry.Name() == "LOCK" {
				return err
			}
			data, err := os.ReadFile(name)
			files[name] = string(data)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		return files
	}
	p.Freeze()
	before := read()
	d.cut()
	d.reboot(p)
	after := read()
	for name, want := range before {
		// The node writes the catalog in the background, and may have been stopped before a flush.
		if got, ok := after[name]; !ok || (got != want && filepath.Ext(name) != ".db") {
			t.Errorf("%s had %d bytes, and is missing or differs (%d bytes)", name, len(want), len(got))
		}
	}
	p.Start()
	create(t, p, control.StreamSpec{Name: "s"})
}
