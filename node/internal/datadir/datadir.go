// SPDX-License-Identifier: Apache-2.0

// Package datadir names the entries of a node's data directory, probes that it is writable, and
// stores the key for stateless resets.
package datadir

import (
	"errors"
	"os"
	"path/filepath"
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
