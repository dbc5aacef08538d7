// SPDX-License-Identifier: Apache-2.0

package tier

import (
	"cmp"
	"context"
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
	// ErrMoved means that the store was claimed under another URL or endpoint, so it may be a copy of the
	// one that the other brokers use.
	ErrMoved = errors.New("the store was claimed under another URL")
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
	URL      string `json:"url"`                // empty for a private store
	Endpoint string `json:"endpoint,omitempty"` // see [Served]
}

// Private returns s as a store that only one node uses, and that moves with that node's data directory.
// Its claim does not depend on its URL. The result must not be wrapped again.
func Private(s Store) Store { return private{s} }

type private struct{ Store }

// claimedURL returns the URL that a claim of the store holds.
func claimedURL(s Store) string {
	if _, ok := s.(private); ok {
		return ""
	}
	return s.String()
}

// Served is a [Store] whose URL names another store on each server.
type Served interface {
	// Endpoint returns the server's URL, without credentials.
	Endpoint() string
}

// claimedEndpoint returns the endpoint that a claim of the store holds, if any.
func claimedEndpoint(s Store) string {
	if served, ok := s.(Served); ok {
		return served.Endpoint()
	}
	return ""
}

// ReadOwner returns a store's owner. If it has none, the error matches [ErrUnclaimed].
func ReadOwner(ctx context.Context, s Store) (Owner, error) {
	stored, err := readClaim(ctx, s)
	return stored.Owner, err
}

func readClaim(ctx context.Context, s Store) (ownerObject, error) {
	data, err := s.Get(ctx, OwnerName, 0, maxOwnerBytes)
	if errors.Is(err, ErrNotFound) {
		return ownerObject{}, fmt.Errorf("use %s: %w; check that it is the right store and is mounted, or run `margay tier claim`", s, ErrUnclaimed)
	}
	if err != nil {
		return ownerObject{}, err
	}
	var stored ownerObject
	if err := json.Unmarshal(data, &stored); err != nil || stored.Cluster == "" {
		return ownerObject{}, fmt.Errorf("read %s from %s: %w", OwnerName, s, ErrDamaged)
	}
	if stored.Format != ownerFormat {
		return ownerObject{}, fmt.Errorf("read %s from %s: unsupported format %d", OwnerName, s, stored.Format)
	}
	return stored, nil
}

// CheckOwner returns nil only if want has claimed the store under its present URL. Otherwise the error of a
// readable store matches [ErrUnclaimed], [ErrOtherOwner] or [ErrMoved].
func CheckOwner(ctx context.Context, s Store, want Owner) error {
	stored, err := readClaim(ctx, s)
	switch {
	case err != nil:
		return err
	case stored.Owner != want:
		return fmt.Errorf("use %s: %w: %s, not %s; if that cluster no longer runs, run `margay tier claim --force`",
			s, ErrOtherOwner, stored.Owner, want)
	case stored.URL != claimedURL(s): // uploads to two copies would leave neither complete
		return fmt.Errorf("use %s: %w, %q; once it has all objects and all brokers use it, run `margay tier claim --force`",
			s, ErrMoved, cmp.Or(stored.URL, "a single node's own directory"))
	case stored.Endpoint != claimedEndpoint(s):
		return fmt.Errorf("use %s at %s: %w, at %q; once it has all objects and all brokers use it, run `margay tier claim --force`",
			s, claimedEndpoint(s), ErrMoved, stored.Endpoint)
	}
	return nil
}

// Claim makes owner the store's owner, in place of any other.
func Claim(ctx context.Context, s Store, owner Owner) error {
	if owner.Cluster == "" {
		return fmt.Errorf("claim %s: the cluster is required", s)
	}
	data, err := json.Marshal(ownerObject{Format: ownerFormat, Owner: owner, URL: claimedURL(s), Endpoint: claimedEndpoint(s)})
	if err != nil {
		return fmt.Errorf("claim %s: %w", s, err)
	}
	return putBytes(ctx, s, OwnerName, append(data, '\n'))
}
