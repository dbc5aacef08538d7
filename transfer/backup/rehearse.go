// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"margay.dev/node"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/disk"
	"margay.dev/wire/control"
)

// rehearsalName is the name of what [RehearseInPlace] writes and removes again. No operator would choose
// it for a drill.
const rehearsalName = "restore-in-place.tmp"

// RehearseInPlace returns the error that [RestoreInPlace] would have for the catalog, the permissions or the
// disk space. It leaves the directory as it was.
func RehearseInPlace(ctx context.Context, fsys vfs.FS, dir string, catalog *control.CatalogExport, logs []control.Log) error {
	to := &Target{Dir: dir}
	plan, err := to.plan(strings.ToLower(rand.Text()), catalog, logs)
	if err != nil {
		return err
	}
	if err := to.identity(plan).Validate(); err != nil {
		return err
	}
	scratch := filepath.Join(dir, rehearsalName)
	if err := disk.RemoveAll(fsys, scratch); err != nil { // that of an interrupted call
		return err
	}
	err = disk.WriteWithOS(fsys, scratch, func(osDir string) error { return plan.WriteCatalog(ctx, osDir, "") })
	if err := errors.Join(err, disk.RemoveAll(fsys, scratch)); err != nil {
		return fmt.Errorf("write a catalog in %s: %w", dir, err)
	}
	return probeStore(fsys, node.DefaultTierDir(dir))
}

// probeStore checks that a store can be claimed, if it exists. It may be a mount point of its own.
func probeStore(fsys vfs.FS, store string) error {
	if _, err := fsys.Stat(store); errors.Is(err, vfs.ErrNotExist) {
		return nil
	}
	probe := filepath.Join(store, rehearsalName)
	if err := vfs.WriteFile(fsys, probe, []byte("\n")); err != nil {
		return fmt.Errorf("write to the store of tiered streams: %w", err)
	}
	return errors.Join(fsys.Remove(probe), fsys.SyncDir(store))
}
