// SPDX-License-Identifier: Apache-2.0

// Package embedded stores the catalog in one file, for a control plane with a single process. It
// refuses a file that is damaged, open in another process, or written by a newer release.
package embedded

import (
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/boltdb"
	"margay.dev/controlplane/internal/store"
)

// Schema is the oldest version of the file layout that this package reads. The first write upgrades
// a file to the current layout.
const Schema = 1

// Options configure [Open]. The zero value is valid.
type Options struct {
	// LockWait bounds the wait for another process to close the file. The default is 2 s.
	LockWait time.Duration
}

// Store is a catalog in one file. It is safe for concurrent use.
type Store struct{ catalog.Store }

// Open opens the catalog at path, creating the file if it does not exist.
func Open(path string, o Options) (*Store, error) {
	s, err := boltdb.Open(path, o.LockWait, store.Options{})
	if err != nil {
		return nil, err
	}
	return &Store{s}, nil
}

// Check reports whether [Open] and Bind would accept the file at path for the cluster. It writes
// nothing. A file that is missing or open in another process passes.
func Check(path, cluster string) error { return boltdb.Check(path, cluster) }
