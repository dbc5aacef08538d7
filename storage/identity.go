// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"fmt"

	"margay.dev/storage/vfs"
)

// ReadIdentity returns the node and cluster that own a data directory, without writing to it. If
// the directory is new or empty, it returns [ErrNotExist].
func ReadIdentity(fsys vfs.FS, dir string) (Identity, error) {
	s, err := loadStamp(fsys, dir)
	if err != nil {
		return Identity{}, fmt.Errorf("read identity of %s: %w", dir, err)
	}
	return Identity{Node: s.Node, Cluster: s.Cluster}, nil
}
