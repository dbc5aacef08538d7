// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"margay.dev/controlplane/identity"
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

// AddAuthority gives a CA and its key, in PEM, to a directory that [RestoreInPlace] has left without one. If
// the directory has that CA already, added is false. If it has another, such as the one that its node
// created at its first start, the call fails.
func AddAuthority(fsys vfs.FS, dir string, authority []byte) (added bool, err error) {
	identityDir := filepath.Join(dir, controlName, "identity")
	if found, err := hasAuthority(fsys, identityDir, authority); found || err != nil {
		return false, err
	}
	lock, err := fsys.Lock(filepath.Join(dir, "LOCK"))
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	if found, err := hasAuthority(fsys, identityDir, authority); found || err != nil { // a node may have run meanwhile
		return false, err
	}
	return true, identity.ImportCA(identityDir, authority)
}

// hasAuthority returns an error if the directory has certificates, but not the CA's.
func hasAuthority(fsys vfs.FS, identityDir string, authority []byte) (bool, error) {
	names, err := disk.List(fsys, identityDir)
	if err != nil {
		return false, err
	}
	var other error
	for _, name := range names {
		if !strings.HasSuffix(name, ".pem") {
			continue
		}
		text, err := disk.ReadFile(fsys, filepath.Join(identityDir, name))
		if err != nil {
			return false, err
		}
		for _, ca := range control.ParseCAs(authority) {
			if slices.ContainsFunc(control.ParseCAs(text), ca.Equal) {
				return true, nil
			}
		}
		other = errors.New("the node already has another CA")
	}
	return false, other
}
