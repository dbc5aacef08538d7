// SPDX-License-Identifier: Apache-2.0

package datadir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"margay.dev/storage/vfs"
)

// ResetKey returns the secret for QUIC stateless resets. It survives restarts and power cuts, so
// clients learn at once that their connections to the previous process are gone. If dir has no valid
// key, it stores key.
func ResetKey(fsys vfs.FS, dir string, key [32]byte) (*[32]byte, error) {
	name := filepath.Join(dir, "reset.key")
	b, err := os.ReadFile(name)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("read reset key: %w", err)
	}
	// A power cut before the flush may have left the file empty or full of zeros.
	if len(b) == len(key) && [32]byte(b) != [32]byte{} {
		return (*[32]byte)(b), nil
	}
	err = os.WriteFile(name, key[:], 0o600) // fsys would let the group read it
	if err == nil {
		err = flushFile(fsys, name)
	}
	// A node with a full disk must start, so that it can free space.
	if err != nil && !errors.Is(err, syscall.ENOSPC) {
		return nil, fmt.Errorf("write reset key: %w", err)
	}
	return &key, nil
}

// flushFile makes a file's contents and its name durable.
func flushFile(fsys vfs.FS, name string) error {
	f, err := fsys.OpenFile(name)
	if err != nil {
		return err
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(name))
}
