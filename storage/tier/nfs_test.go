// SPDX-License-Identifier: Apache-2.0

package tier_test

import (
	"errors"
	"maps"
	"path"
	"testing"

	"margay.dev/storage/tier"
	"margay.dev/storage/tier/tiertest"
	"margay.dev/storage/vfs"
)

// nfsClient remembers a missing name until its directory is opened.
type nfsClient struct {
	vfs.FS
	missing  map[string]bool
	stubborn bool // it remembers even then
}

func (c nfsClient) Stat(name string) (info vfs.Info, err error) {
	if name != "/" {
		if _, err := c.Stat(path.Dir(name)); err != nil {
			return info, err
		}
	}
	if c.missing[name] {
		return info, vfs.ErrNotExist
	}
	info, err = c.FS.Stat(name)
	c.missing[name] = err != nil
	return info, err
}

func (c nfsClient) OpenRead(name string) (vfs.File, error) {
	if _, err := c.Stat(name); err != nil {
		return nil, err
	}
	return c.FS.OpenRead(name)
}

func (c nfsClient) List(dir string) ([]string, error) {
	if _, err := c.Stat(dir); err != nil {
		return nil, err
	}
	maps.DeleteFunc(c.missing, func(name string, _ bool) bool { return !c.stubborn && path.Dir(name) == dir })
	return c.FS.List(dir)
}

func TestCachedMissingNameHidesNoObject(t *testing.T) {
	for stubborn, want := range map[bool]error{false: nil, true: tier.ErrUnavailable} {
		server := newDisk(t)
		s := tier.NewDir(nfsClient{server, map[string]bool{}, stubborn}, "/store")
		for _, name := range []string{tier.OwnerName, "a/0/x", "b/0/x"} {
			if _, err := s.Get(t.Context(), name, 0, 1); !errors.Is(err, tier.ErrNotFound) {
				t.Fatalf("before %s exists: %v", name, err)
			}
			tiertest.Put(t, tier.NewDir(server, "/store"), name, []byte("x"))
			if name == "b/0/x" {
				if objects, err := s.List(t.Context(), "b/0/"); !errors.Is(err, want) || (err == nil && len(objects) != 1) {
					t.Errorf("list: got %v and %v, want %v", objects, err, want)
				}
			}
			if _, err := s.Get(t.Context(), name, 0, 1); !errors.Is(err, want) {
				t.Errorf("get %s: got %v, want %v", name, err, want)
			}
		}
	}
}
