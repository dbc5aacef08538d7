// SPDX-License-Identifier: Apache-2.0

package store

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func TestAccessDiffLeadsFromEveryVersionToTheCurrentRules(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	c := &storedCatalog{State: newState(nil), t: t, rows: map[rowID]Row{}}
	c.write(func(tx *Tx) { tx.PutMeta(Meta{Cluster: "lab"}) })
	quotas, revoked, scrapers := map[string]control.Quota{}, map[string]bool{}, map[string]time.Time{}
	history := map[uint64]*brokerapi.Access{}
	for range 120 {
		history[c.Head.Version] = c.access
		n := rng.IntN(4)
		log, scope := []string{"", "ns/a", "ns/b", "ns/c"}[n], []string{"t", "t/ns/a", "t/ns/b", "t/ns/c"}[n]
		key := catalog.APIKey{ID: fmt.Sprint(n), Hash: []byte{byte(n)}, Grants: []token.Grant{{Actions: []token.Action{token.Metrics}, Resource: "*"}}}
		c.write(func(tx *Tx) {
			switch q := (control.Quota{BytesIn: rng.Int64N(3)}); rng.IntN(4) {
			case 0:
				tx.Quotas.Put(tx, "t", log, Record[control.Quota]{Spec: q})
				quotas[scope] = q
			case 1:
				tx.Quotas.Remove(tx, "t", log)
				delete(quotas, scope)
			case 2:
				tx.Revoke(key.Subject())
				revoked[key.Subject()] = true
				delete(scrapers, hex.EncodeToString(key.Hash))
			case 3:
				tx.revocations.Remove(tx, "", key.Subject())
				tx.PutKey(key)
				delete(revoked, key.Subject())
				scrapers[hex.EncodeToString(key.Hash)] = time.Time{}
			}
		})
		maps.DeleteFunc(quotas, func(_ string, q control.Quota) bool { return q == control.Quota{} })
		got := c.access
		if !maps.Equal(got.Quotas, quotas) || !maps.Equal(got.Scrapers, scrapers) || !slices.Equal(got.Revoked, slices.Sorted(maps.Keys(revoked))) {
			t.Fatalf("version %d has %v, want %v, %v and %v", c.Head.Version, got, revoked, quotas, scrapers)
		}
	}
	for version, old := range history {
		var diff brokerapi.AccessDiff
		text, err := json.Marshal(c.AccessSince(version))
		if err != nil || json.Unmarshal(text, &diff) != nil || !reflect.DeepEqual(diff.Apply(old), c.access) {
			t.Errorf("from version %d, %s leads to %v, want %v", version, text, diff.Apply(old), c.access)
		}
	}
}
