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
	"margay.dev/storage"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/disk"
	"margay.dev/wire/control"
)

// RestoreInPlace makes a single node of a directory that already has the shards and objects where a node
// keeps them. The caller holds its lock. An interrupted call can be repeated. complete is
// [margay.dev/controlplane.RestoreConfig.Complete].
func RestoreInPlace(
	ctx context.Context, fsys vfs.FS, dir string, catalog *control.CatalogExport, logs []control.Log, shards []storage.ShardRef,
	complete bool,
) error {
	if _, err := storage.ReadIdentity(fsys, dir); !errors.Is(err, storage.ErrIncomplete) {
		return errors.Join(fmt.Errorf("%s may be a node's directory: %w", dir, storage.ErrExist), err)
	}
	to := &Target{Dir: dir, complete: complete}
	plan, err := to.plan(strings.ToLower(rand.Text()), catalog, logs)
	if err != nil {
		return err
	}
	// No node has run without an identity file, so this is at most the catalog of an interrupted call.
	if err := disk.RemoveAll(fsys, filepath.Join(dir, controlName)); err != nil {
		return err
	}
	if err := writeNodeCatalog(ctx, plan, fsys, dir); err != nil {
		return err
	}
	if _, err := fsys.Stat(node.DefaultTierDir(dir)); err == nil || anyTiered(logs) {
		store := tier.NewDir(fsys, node.DefaultTierDir(dir))
		if err := store.Create(); err != nil {
			return err
		}
		if err := tier.Claim(ctx, tier.Private(store), ownerOf(plan, to)); err != nil {
			return err
		}
	}
	return storage.AdoptDir(fsys, dir, to.identity(plan), int(plan.Format()), shards)
}
