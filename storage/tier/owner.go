// SPDX-License-Identifier: Apache-2.0

package tier

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/json"
	"errors"
	"fmt"
)

// OwnerName is the name of the object that holds a store's [Owner].
const OwnerName = "OWNER"

const (
	ownerFormat   = 1
	maxOwnerBytes = 4 << 10
)

var (
	// ErrUnclaimed means that the store has no owner. So does a directory that is not mounted.
	ErrUnclaimed = errors.New("the store has no OWNER object")
	// ErrOtherOwner means that another cluster, or this one before or after a restore, owns the store.
	ErrOtherOwner = errors.New("the store has another owner")
)

// Owner identifies the only cluster that may change a store. A restored cluster has the same logs as
// the original, so it is another owner.
type Owner struct {
	Cluster         string `json:"cluster"`
	RestoredVersion uint64 `json:"restored_version"` // zero if the cluster was never restored
}

func (o Owner) String() string {
	if o.RestoredVersion == 0 {
		return fmt.Sprintf("cluster %q", o.Cluster)
	}
	return fmt.Sprintf("cluster %q as restored at catalog version %d", o.Cluster, o.RestoredVersion)
}

type ownerObject struct {
	Format int `json:"format"`
	Owner
}

// ReadOwner returns a store's owner. If it has none, the error matches [ErrUnclaimed].
func ReadOwner(ctx context.Context, s Store) (Owner, error) {
	data, err := s.Get(ctx, OwnerName, 0, maxOwnerBytes)
	if errors.Is(err, ErrNotFound) {
		return Owner{}, fmt.Errorf("use %s: %w; check that it is the right store and is mounted, or run `margay tier claim`", s, ErrUnclaimed)
	}
	if err != nil {
		return Owner{}, err
	}
	var stored ownerObject
	if err := json.Unmarshal(data, &stored); err != nil || stored.Cluster == "" {
		return Owner{}, fmt.Errorf("read %s from %s: %w", OwnerName, s, ErrDamaged)
	}
	if stored.Format != ownerFormat {
		return Owner{}, fmt.Errorf("read %s from %s: unsupported format %d", OwnerName, s, stored.Format)
	}
	return stored.Owner, nil
}

// CheckOwner returns nil only if the store names want as its owner. If the store has no owner or
// another one, the error matches [ErrUnclaimed] or [ErrOtherOwner].
func CheckOwner(ctx context.Context, s Store, want Owner) error {
	owner, err := ReadOwner(ctx, s)
	if err == nil && owner != want {
		return fmt.Errorf("use %s: %w: %s, not %s; if that cluster no longer runs, run `margay tier claim --force`", s, ErrOtherOwner, owner, want)
	}
	return err
}

// Claim makes owner the store's owner, in place of any other.
func Claim(ctx context.Context, s Store, owner Owner) error {
	if owner.Cluster == "" {
		return fmt.Errorf("claim %s: the cluster is required", s)
	}
	data, err := json.Marshal(ownerObject{Format: ownerFormat, Owner: owner})
	if err != nil {
		return fmt.Errorf("claim %s: %w", s, err)
	}
	data = append(data, '\n')
	return s.Put(ctx, OwnerName, bytes.NewReader(data), int64(len(data)), md5.Sum(data))
}
