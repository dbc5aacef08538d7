// SPDX-License-Identifier: Apache-2.0

// Package pagecache removes a benchmark's own files from the page cache, and leaves all others.
package pagecache

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// Evict flushes the files below dir and drops their pages. Servers may be using them. It works only on Linux.
func Evict(dir string) error {
	return filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			err = evictFile(name)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a server may remove a file at any time
			return fmt.Errorf("evict %s from the page cache: %w", name, err)
		}
		return nil
	})
}

func evictFile(name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	if err = f.Sync(); err == nil { // dirty pages would stay
		err = dropPages(f)
	}
	return errors.Join(err, f.Close())
}
