// SPDX-License-Identifier: Apache-2.0

// Package datadir names the entries of a node's data directory, probes that it is writable, and
// stores the key for stateless resets.
package datadir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"margay.dev/storage/vfs"
)

// Control returns the folder of a single node's embedded control plane.
func Control(dir string) string { return filepath.Join(dir, "control") }

// Member returns the folder that exists once the node is in a cluster of joined nodes.
func Member(dir string) string { return filepath.Join(dir, "member") }

// Shards returns the folder that holds the logs.
func Shards(dir string) string { return filepath.Join(dir, "shards") }

// Context returns the file that holds the node's address and API key.
func Context(dir string) string { return filepath.Join(dir, "context.yaml") }

// Missing reports whether the joined path is known not to exist.
func Missing(path ...string) bool {
	_, err := os.Stat(filepath.Join(path...))
	return errors.Is(err, os.ErrNotExist)
}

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
