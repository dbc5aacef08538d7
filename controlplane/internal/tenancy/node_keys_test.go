// SPDX-License-Identifier: Apache-2.0

package tenancy

import (
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/boltdb"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func TestRemovalRevokesANodesKeyUnlessAnotherHostMayHaveIt(t *testing.T) {
	loopback, own, other := netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.9")
	for name, c := range map[string]struct {
		at             string // the node that receives the login
		from           Origin
		old, isCaller  bool
		reasonContains string // empty if the key is to be revoked
	}{
		"on its own loopback":     {at: "a", from: Origin{Remote: loopback}},
		"from its host elsewhere": {at: "b", from: Origin{Remote: own}},
		"on another's loopback":   {at: "b", from: Origin{Remote: loopback}, reasonContains: "another host"},
		"from another host":       {at: "a", from: Origin{Remote: other, Local: own}, reasonContains: "another host"},
		"through its gateway":     {at: "a", from: Origin{Remote: loopback, Relayed: true}, reasonContains: "another host"},
		"by the caller":           {at: "a", from: Origin{Remote: loopback}, isCaller: true, reasonContains: "this request"},
		"old and unused":          {old: true},
		"old and used":            {at: "b", old: true, reasonContains: "too old"},
	} {
		t.Run(name, func(t *testing.T) {
			s, err := boltdb.Open(filepath.Join(t.TempDir(), "catalog"), 0, store.Options{})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			change := func(f func(*store.Tx)) {
				if err := s.Transact(t.Context(), func(tx *store.Tx) error { f(tx); return nil }); err != nil {
					t.Fatal(err)
				}
			}
			all := []token.Grant{token.FullGrant()}
			plain, k := identity.NewAPIKey(store.MemberKeyName("id"), control.DefaultTenant, all, time.Now())
			_, spare := identity.NewAPIKey("spare", control.DefaultTenant, all, time.Now())
			if !c.old {
				k.Node = "a"
			}
			change(func(tx *store.Tx) {
				tx.PutMember("a", store.Member{ID: "id", Address: own.String() + ":7423"})
				tx.PutKey(k)
				tx.PutKey(spare)
			})
			if serving := (&Service{Store: s, Wall: time.Now, Node: c.at}); c.at != "" {
				serving.RecordUse(plain)
				serving.RecordOrigin(t.Context(), plain, c.from)
				if err := serving.Flush(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			caller := spare.Subject()
			if c.isCaller {
				caller = k.Subject()
			}
			var keys []control.NodeKey
			change(func(tx *store.Tx) { keys = (&Service{Store: s, Wall: time.Now}).RetireNodeKeys(tx, "a", caller) })
			_, err = s.APIKey(t.Context(), k.ID)
			if want := c.reasonContains == ""; len(keys) != 1 || keys[0].Revoked != want || (err != nil) != want || !strings.Contains(keys[0].Reason, c.reasonContains) {
				t.Errorf("got %+v, and reading the key: %v", keys, err)
			}
		})
	}
}
