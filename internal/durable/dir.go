// SPDX-License-Identifier: Apache-2.0

package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// ErrDirNotFlushed means that a change has taken effect, but a power cut may undo it. Windows and
// some file systems cannot flush a directory at all.
var ErrDirNotFlushed = errors.New("flush directory")

// MakeDir creates a directory for its owner, with any missing parents, and flushes their entries.
// Flushing a file in a new directory does not make the directory's own name durable.
func MakeDir(dir string) error { return system().makeDir(dir) }

// FlushDir makes the entries of a directory durable. Every error matches [ErrDirNotFlushed].
func FlushDir(dir string) error { return system().flushDir(dir) }

// Rename moves a file or directory within its parent directory, and flushes the parent.
func Rename(from, to string) error { return system().rename(from, to) }

func (d disk) makeDir(dir string) error {
	dir = filepath.Clean(dir)
	if info, err := os.Stat(dir); err == nil && info.IsDir() {
		return nil
	}
	parent := filepath.Dir(dir)
	if parent != dir {
		if err := d.makeDir(parent); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(dir, 0o700); err != nil { // another process may have created it meanwhile
		return err
	}
	f, err := os.Open(parent)
	if errors.Is(err, fs.ErrPermission) { // it may be writable without being readable
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(d.flush(f), f.Close())
}

func (d disk) flushDir(dir string) error {
	f, err := os.Open(dir)
	if err == nil {
		err = errors.Join(d.flush(f), f.Close())
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrDirNotFlushed, err)
	}
	return nil
}

func (d disk) rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return d.flushDir(filepath.Dir(to))
}
