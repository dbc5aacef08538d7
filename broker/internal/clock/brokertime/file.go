// SPDX-License-Identifier: Apache-2.0

package brokertime

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"path"
	"time"

	"margay.dev/broker/internal/clock/timekeeper"
	"margay.dev/storage/vfs"
)

const fileName = "clock.json"

// savedTime is the content of the file: the node's time and its wall clock at one moment.
type savedTime struct {
	Time time.Time `json:"time"`
	Wall time.Time `json:"wall"`
}

// File exists in a single node's data directory while its wall clock differs from its time. Without
// it, a restart would follow the step that the running node did not.
type File struct {
	clock     *Clock
	fs        vfs.FS
	dir, path string

	exists bool
	saved  time.Duration // the difference that this run has written
}

// Resume continues the time that is saved in dir, if any. Call it before any shard opens, and then run
// [File.Keep].
func (c *Clock) Resume(disk vfs.FS, dir string) *File {
	f := &File{clock: c, fs: disk, dir: dir, path: path.Join(dir, fileName)}
	data, err := vfs.ReadFile(disk, f.path, 1<<10)
	if errors.Is(err, fs.ErrNotExist) {
		return f
	}
	f.exists = true // even if it is damaged, so that Keep removes it
	var saved savedTime
	if err == nil {
		err = json.Unmarshal(data, &saved)
	}
	if err != nil || saved.Time.IsZero() || saved.Wall.IsZero() {
		c.cfg.Logger.Warn("cannot read the saved time; starting from the wall clock", "file", f.path, "error", err)
		return f
	}
	c.step(func(k *timekeeper.Keeper, now timekeeper.Now) {
		k.Resume(now, saved.Time.UnixMicro(), saved.Wall.UnixMicro())
	})
	return f
}

// Keep writes and removes the file until ctx ends, and once more then.
func (f *File) Keep(ctx context.Context) {
	for last, failing := false, false; ; {
		err := f.update(last)
		if err != nil && !failing {
			f.clock.cfg.Logger.Warn("cannot update the saved time; a restart may follow the wall clock", "file", f.path, "error", err)
		}
		failing = err != nil
		if last {
			return
		}
		var again <-chan time.Time
		if f.exists || failing { // the difference may change without a signal
			again = time.After(time.Second)
		}
		select {
		case <-again:
		case <-f.clock.cfg.Changed:
		case <-ctx.Done():
			last = true
		}
	}
}

// update brings the file up to date. The last call always writes a difference, because the next run's
// time starts no earlier than the saved one.
func (f *File) update(last bool) error {
	switch ahead := f.clock.WallAhead(); {
	case ahead == 0 && f.exists:
		return f.remove()
	case ahead != 0 && (last || (ahead-f.saved).Abs() > tolerance):
		return f.write(ahead)
	}
	return nil
}

func (f *File) remove() error {
	if err := f.fs.Remove(f.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := f.fs.SyncDir(f.dir); err != nil { // or a power cut could bring the difference back
		return err
	}
	f.exists = false
	f.saved = 0
	return nil
}

func (f *File) write(ahead time.Duration) error {
	t, wall := f.clock.timesAt(f.clock.cfg.Interval())
	data, err := json.Marshal(savedTime{time.UnixMicro(t).UTC(), time.UnixMicro(wall).UTC()})
	if err != nil {
		return err
	}
	if err := vfs.WriteFile(f.fs, f.path, data); err != nil {
		return err
	}
	f.exists = true
	f.saved = ahead
	return nil
}
