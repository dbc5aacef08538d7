// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"path"
	"time"

	"margay.dev/broker/internal/timekeeper"
	"margay.dev/storage/vfs"
)

// timeFile exists in a single node's data directory while its wall clock differs from its time.
// Without it, a restart would follow the step that the running node did not.
const timeFile = "clock.json"

// savedTime is the content of timeFile: the node's time and its wall clock at one moment.
type savedTime struct {
	Time time.Time `json:"time"`
	Wall time.Time `json:"wall"`
}

func (h *Host) timePath() string { return path.Join(h.cfg.Dir.Path(), timeFile) }

// resumeTime continues the time in timeFile, and reports whether the file exists.
func (h *Host) resumeTime() (exists bool) {
	var saved savedTime
	data, err := vfs.ReadFile(h.cfg.FS, h.timePath(), 1<<10)
	if errors.Is(err, fs.ErrNotExist) {
		return false
	}
	if err == nil {
		err = json.Unmarshal(data, &saved)
	}
	if err != nil || saved.Time.IsZero() || saved.Wall.IsZero() {
		h.log.Warn("cannot read the saved time; starting from the wall clock", "file", h.timePath(), "error", err)
		return true
	}
	h.keepTime(func(k *timekeeper.Keeper, now timekeeper.Now) {
		k.Resume(now, saved.Time.UnixMicro(), saved.Wall.UnixMicro())
	})
	return true
}

// keepTimeFile writes and removes timeFile until ctx ends, and once more then.
func (h *Host) keepTimeFile(ctx context.Context, exists bool) {
	var saved time.Duration // the difference that the file holds
	for last, failing := false, false; ; {
		var err error
		switch ahead := h.clockError(); {
		case ahead == 0 && exists:
			if err = h.cfg.FS.Remove(h.timePath()); err == nil || errors.Is(err, fs.ErrNotExist) {
				err = h.cfg.FS.SyncDir(h.cfg.Dir.Path()) // or a power cut could bring the difference back
			}
			if err == nil {
				exists, saved = false, 0
			}
		case ahead != 0 && (last || (ahead-saved).Abs() > timekeeper.Tolerance*time.Microsecond):
			if err = h.saveTime(); err == nil {
				exists, saved = true, ahead
			}
		}
		if err != nil && !failing {
			h.log.Warn("cannot update the saved time; a restart may follow the wall clock", "file", h.timePath(), "error", err)
		}
		if failing = err != nil; last {
			return
		}
		var again <-chan time.Time
		if exists || failing {
			again = time.After(time.Second)
		}
		select {
		case <-again:
		case <-h.time.changed:
		case <-ctx.Done():
			last = true
		}
	}
}

func (h *Host) saveTime() error {
	t, wall := h.timesAt(h.cfg.Clock())
	data, err := json.Marshal(savedTime{time.UnixMicro(t).UTC(), time.UnixMicro(wall).UTC()})
	if err != nil {
		return err
	}
	return vfs.WriteFile(h.cfg.FS, h.timePath(), data)
}
