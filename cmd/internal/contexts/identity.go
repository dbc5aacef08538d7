// SPDX-License-Identifier: Apache-2.0

package contexts

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"margay.dev/wire/control"
)

// This file records which cluster a context belongs to. The record is a file of its own, because
// programs refuse a context with an unknown field. It is named after the context's URLs and key, so it
// applies to each copy of the context, and not to one that a user has changed.

func (s Store) identityPath(c *control.Context) string {
	sum := sha256.Sum256([]byte(c.HTTP + "\n" + cmp.Or(c.APIKey, c.CA)))
	return filepath.Join(s.dir, "identities", fmt.Sprintf("%.16x.json", sum))
}

// Identity returns the result of the last [Store.SaveIdentity] for a context. A damaged record is not found.
func (s Store) Identity(c *control.Context) (id control.ClusterIdentity, found bool) {
	text, err := os.ReadFile(s.identityPath(c))
	if err != nil || json.Unmarshal(text, &id) != nil {
		return control.ClusterIdentity{}, false
	}
	return id, true
}

// SaveIdentity records a context's cluster. The zero value means that the cluster could not be asked.
func (s Store) SaveIdentity(c *control.Context, id control.ClusterIdentity) error {
	if old, found := s.Identity(c); found && old == id {
		return nil
	}
	text, err := json.Marshal(id)
	if err != nil {
		return err
	}
	return replaceFile(s.identityPath(c), text)
}

// ForgetIdentity removes a context's record.
func (s Store) ForgetIdentity(c *control.Context) error { return os.Remove(s.identityPath(c)) }

// SetAside saves a context under the first free name of NAME-old, NAME-old-2 and so on, and returns it.
func (s Store) SetAside(c control.Context) (name string, err error) {
	first := c.Name + "-old"
	c.Name = first
	for n := 2; ; n++ {
		_, err := os.Lstat(s.Path(c.Name))
		if errors.Is(err, fs.ErrNotExist) {
			break
		}
		if err != nil {
			return "", err
		}
		c.Name = fmt.Sprint(first, "-", n)
	}
	if err := checkName(c.Name); err != nil {
		return "", err
	}
	return c.Name, control.SaveContext(s.Path(c.Name), &c) // unlike Save, it never becomes current
}
