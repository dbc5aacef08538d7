// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"path"

	"margay.dev/storage/vfs"
)

// CutNoteName is the file that records a truncation in progress.
//
// A file system may persist zeros after a file's new end before it persists the new size. A power
// cut in between leaves zeros followed by valid batches, which record that the zeroed data was
// flushed. That looks like corruption. The note tells [Open] to finish the truncation instead.
// Truncating unflushed data needs no note, because no batch records it as flushed.
const CutNoteName = "cut.json"

type cutNote struct {
	Format int    `json:"format"`
	Length uint64 `json:"length"`
}

const (
	cutNoteFormat   = 1
	maxCutNoteBytes = 1 << 10
)

func writeCutNote(fsys vfs.FS, dir string, length uint64) error {
	b, err := json.Marshal(cutNote{Format: cutNoteFormat, Length: length})
	if err != nil {
		return err
	}
	return vfs.WriteFile(fsys, path.Join(dir, CutNoteName), append(b, '\n'))
}

// ReadCutNote returns the target length of an unfinished truncation, or nil if there is none.
func ReadCutNote(fsys vfs.FS, dir string) (*uint64, error) {
	name := path.Join(dir, CutNoteName)
	b, err := vfs.ReadFile(fsys, name, maxCutNoteBytes)
	if errors.Is(err, ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var n cutNote
	if err := json.Unmarshal(b, &n); err != nil {
		return nil, &CorruptError{File: name, Reason: err.Error()}
	}
	if n.Format != cutNoteFormat {
		return nil, fmt.Errorf("read %s: unsupported format version %d: %w", name, n.Format, ErrNewerFormat)
	}
	return &n.Length, nil
}

// removeCutNote finishes a truncation. The removal must be durable before the next append, or the
// note could reappear after a power cut and truncate new data. If it fails, the log is poisoned.
func (l *Disk) removeCutNote() error {
	err := l.o.FS.Remove(path.Join(l.o.Dir, CutNoteName))
	if err == nil {
		err = l.o.FS.SyncDir(l.o.Dir)
	}
	if err != nil {
		return l.poisonWith(fmt.Errorf("remove %s: %w", CutNoteName, err))
	}
	return nil
}
