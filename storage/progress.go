// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"log/slog"
	"time"

	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
)

const progressEvery = 3 * time.Second

// progress paces the log lines of one slow recovery.
type progress struct {
	log           *slog.Logger
	began, logged time.Time
}

func newProgress(log *slog.Logger) *progress {
	now := time.Now()
	return &progress{log, now, now}
}

// progressFile is a segment file that logs how far recovery has read it.
type progressFile struct {
	vfs.File
	*progress
	base uint64
	size int64
}

func (f *progressFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	if now := time.Now(); now.Sub(f.logged) >= progressEvery {
		f.logged = now
		f.log.Info("recovering log", "file", segment.Name(f.base), "position", off+int64(n),
			"bytes", f.size, "elapsed", now.Sub(f.began).Round(time.Second))
	}
	return n, err
}
