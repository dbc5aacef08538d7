// SPDX-License-Identifier: Apache-2.0

// Package tiertest tests an implementation of [tier.Store].
//
// This package is not an API: it changes freely between releases.
package tiertest

import (
	"bytes"
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/iotest"

	"margay.dev/storage/tier"
)

// Conformance tests the contract of [tier.Store]. Each call of open must return an empty store.
func Conformance(t *testing.T, open func(*testing.T) tier.Store) {
	for _, c := range []struct {
		name string
		test func(*testing.T, tier.Store)
	}{
		{"Ranges", ranges},
		{"BadBodyStoresNothing", badBody},
		{"Verify", verify},
		{"List", list},
		{"ListOfSeveralPages", longList},
		{"Delete", deletion},
		{"EndedContext", endedContext},
		{"Owner", owner},
	} {
		t.Run(c.name, func(t *testing.T) { c.test(t, open(t)) })
	}
}

func sumOf(data []byte) tier.MD5 { return md5.Sum(data) }

func noise(n int) []byte {
	data := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // it never fails
	return data
}

// Put stores an object, or fails the test. The body cannot seek, like that of an upload.
func Put(t testing.TB, s tier.Store, name string, data []byte) {
	t.Helper()
	if err := s.Put(t.Context(), name, io.MultiReader(bytes.NewReader(data)), int64(len(data)), sumOf(data)); err != nil {
		t.Fatal(err)
	}
}

func wantList(t *testing.T, s tier.Store, prefix string, want ...tier.Object) {
	t.Helper()
	if got, err := s.List(t.Context(), prefix); err != nil || !slices.Equal(got, want) {
		t.Fatalf("list of %s: %v, %v; want %v", prefix, got, err, want)
	}
}

func ranges(t *testing.T, s tier.Store) {
	const size = 1<<20 + 17
	data := noise(size)
	Put(t, s, "a/0/x", []byte("replaced"))
	Put(t, s, "a/0/x", data)
	for _, r := range [][2]int64{{0, size}, {0, 1}, {1, 1}, {4096, 300_000}, {size - 1, 1}, {size - 5, 100}, {0, 2 * size}, {size, 1}, {size + 9, 9}} {
		got, err := s.Get(t.Context(), "a/0/x", r[0], r[1])
		if want := data[min(r[0], size):min(r[0]+r[1], size)]; err != nil || !bytes.Equal(got, want) {
			t.Errorf("%d bytes at %d: got %d bytes, %v; want the %d that were stored", r[1], r[0], len(got), err, len(want))
		}
	}
	if _, err := tier.GetExact(t.Context(), s, "a/0/x", size-5, 6); !errors.Is(err, tier.ErrDamaged) {
		t.Errorf("an exact range past the end: %v", err)
	}
	for _, name := range []string{"a/0/y", "b/0/x"} {
		if _, err := s.Get(t.Context(), name, 0, 1); !errors.Is(err, tier.ErrNotFound) {
			t.Errorf("get of the missing %s: %v", name, err)
		}
	}
}

func verify(t *testing.T, s tier.Store) {
	Put(t, s, "a/0/x", noise(100))
	for object, want := range map[tier.Object]error{
		{Name: "a/0/x", Size: 100}: nil,
		{Name: "a/0/x", Size: 99}:  tier.ErrDamaged,
		{Name: "a/0/x", Size: 101}: tier.ErrDamaged,
		{Name: "a/0/y", Size: 100}: tier.ErrNotFound,
	} {
		if err := tier.Verify(t.Context(), s, object); !errors.Is(err, want) {
			t.Errorf("%v: got %v, want %v", object, err, want)
		}
	}
}

func badBody(t *testing.T, s tier.Store) {
	data := noise(600_000)
	Put(t, s, "a/0/old", []byte("kept"))
	for _, name := range []string{"a/0/new", "a/0/old"} {
		for fault, body := range map[string]io.Reader{
			"other bytes": io.MultiReader(bytes.NewReader(data[1:]), bytes.NewReader(data[:1])),
			"short":       io.MultiReader(bytes.NewReader(data[:400_000])),
			"failing":     io.MultiReader(bytes.NewReader(data[:400_000]), iotest.ErrReader(errors.New("segment is gone"))),
		} {
			if s.Put(t.Context(), name, body, int64(len(data)), sumOf(data)) == nil {
				t.Errorf("put of %s succeeded with a bad body: %s", name, fault)
			}
		}
	}
	wantList(t, s, "a/", tier.Object{Name: "a/0/old", Size: 4})
}

func list(t *testing.T, s tier.Store) {
	wantList(t, s, "a/")
	for _, name := range []string{"a/10/x", "a/1/y", "a/1/x", "ab/1/x"} {
		Put(t, s, name, []byte(name))
	}
	x, y := tier.Object{Name: "a/1/x", Size: 5}, tier.Object{Name: "a/1/y", Size: 5}
	wantList(t, s, "a/1/", x, y)
	wantList(t, s, "a/", x, y, tier.Object{Name: "a/10/x", Size: 6})
	wantList(t, s, "a/2/")
}

func longList(t *testing.T, s tier.Store) {
	if testing.Short() {
		t.Skip("stores over a thousand objects")
	}
	want := make([]tier.Object, 1005) // a page of S3 has 1,000
	for i := range want {
		want[i] = tier.Object{Name: fmt.Sprintf("a/0/%04d", i), Size: 1}
		Put(t, s, want[i].Name, []byte{1})
	}
	wantList(t, s, "a/0/", want...)
}

func deletion(t *testing.T, s tier.Store) {
	Put(t, s, "a/0/x", []byte{1})
	Put(t, s, "a/1/x", []byte{1})
	for _, name := range []string{"a/0/x", "a/0/x", "never/0/x"} {
		if err := s.Delete(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.Get(t.Context(), "a/0/x", 0, 1); !errors.Is(err, tier.ErrNotFound) {
		t.Errorf("get of a deleted object: %v", err)
	}
	wantList(t, s, "a/", tier.Object{Name: "a/1/x", Size: 1})
	Put(t, s, "a/0/x", []byte{1})
}

func endedContext(t *testing.T, s tier.Store) {
	Put(t, s, "a/0/x", []byte{1})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, getErr := s.Get(ctx, "a/0/x", 0, 1)
	_, listErr := s.List(ctx, "a/")
	putErr := s.Put(ctx, "a/0/y", bytes.NewReader([]byte{1}), 1, sumOf([]byte{1}))
	for call, err := range map[string]error{"get": getErr, "list": listErr, "put": putErr, "delete": s.Delete(ctx, "a/0/x")} {
		if !errors.Is(err, context.Canceled) {
			t.Errorf("%s: %v", call, err)
		}
	}
	wantList(t, s, "a/", tier.Object{Name: "a/0/x", Size: 1})
}

// renamed is a store under another URL.
type renamed struct{ tier.Store }

func (r renamed) String() string { return r.Store.String() + "-copy" }

func owner(t *testing.T, s tier.Store) {
	original, restored := tier.Owner{Cluster: "c"}, tier.Owner{Cluster: "c", RestoredVersion: 7}
	if err := tier.CheckOwner(t.Context(), s, original); !errors.Is(err, tier.ErrUnclaimed) {
		t.Fatalf("an empty store: %v", err)
	}
	for _, c := range [][2]tier.Owner{{original, restored}, {restored, original}, {{Cluster: "d"}, original}} {
		if err := errors.Join(tier.Claim(t.Context(), s, c[0]), tier.CheckOwner(t.Context(), s, c[0])); err != nil {
			t.Fatal(err)
		}
		if err := tier.CheckOwner(t.Context(), s, c[1]); !errors.Is(err, tier.ErrOtherOwner) {
			t.Errorf("%s in a store of %s: %v", c[1], c[0], err)
		}
	}
	copied := renamed{s}
	if err := tier.CheckOwner(t.Context(), copied, tier.Owner{Cluster: "d"}); !errors.Is(err, tier.ErrMoved) {
		t.Errorf("a copy of the store: %v", err)
	}
	err := errors.Join(tier.Claim(t.Context(), tier.Private(s), original), tier.CheckOwner(t.Context(), tier.Private(copied), original))
	if err != nil {
		t.Errorf("a private store that has moved: %v", err)
	}
	Put(t, s, tier.OwnerName, []byte("{}"))
	if err := tier.CheckOwner(t.Context(), s, tier.Owner{}); !errors.Is(err, tier.ErrDamaged) {
		t.Errorf("an owner without a cluster: %v", err)
	}
}
