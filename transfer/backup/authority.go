// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"

	"margay.dev/controlplane/identity"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/disk"
	"margay.dev/wire/control"
)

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
