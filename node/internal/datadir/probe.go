// SPDX-License-Identifier: Apache-2.0

package datadir

import (
	"errors"
	"os"
	"path/filepath"
)

// probeBytes is more than a new member writes before its broker starts.
const probeBytes = 256 << 10

// Probe checks that dir can be created and written. It removes what it creates.
func Probe(dir string) (err error) {
	var created []string // innermost first
	for d := filepath.Clean(dir); d != filepath.Dir(d); d = filepath.Dir(d) {
		if _, err := os.Lstat(d); !errors.Is(err, os.ErrNotExist) { // a dangling link exists too
			break
		}
		created = append(created, d)
	}
	defer func() {
		for _, d := range created {
			_ = os.Remove(d) // it was not created, or another process uses it by now
		}
	}()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, ".probe")
	if err != nil {
		return err
	}
	_, err = f.Write(make([]byte, probeBytes))
	return errors.Join(err, f.Sync(), f.Close(), os.Remove(f.Name()))
}
