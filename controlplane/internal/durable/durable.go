// SPDX-License-Identifier: Apache-2.0

// Package durable creates directories that survive a power cut.
package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// MakeDir creates a directory for its owner, with any missing parents, and flushes their entries.
// Flushing a file in a new directory does not make the directory's own name durable.
func MakeDir(dir string) error {
	dir = filepath.Clean(dir)
	if info, err := os.Stat(dir); err == nil && info.IsDir() {
		return nil
	}
	parent := filepath.Dir(dir)
	if parent != dir {
		if err := MakeDir(parent); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(dir, 0o700); err != nil { // another process may have created it meanwhile
		return err
	}
	d, err := os.Open(parent)
	if errors.Is(err, fs.ErrPermission) { // it may be writable without being readable
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
