// SPDX-License-Identifier: Apache-2.0

package token

import (
	"math/rand/v2"
	"strings"
	"testing"
)

func TestRulesAgreeWithClaims(t *testing.T) {
	rng, long := rand.New(rand.NewPCG(1, 2)), strings.Repeat("x", 300)
	actions := []Action{Publish, Subscribe, Write, Any}
	resources := []string{"t/n/a", "t/n/b", "t/*/a", "*/*/*", "*", "t/n", "t//a", "t/n/a/b", ""}
	patterns := []string{"#", "+", "a", "a/#", "a/+", "a/b", "#/a", "", long}
	keys := [][]byte{nil, {}, []byte("a"), []byte("a/b"), []byte("a/c"), []byte("b/c"), []byte(long)}
	somePatterns := func() (some []string) {
		for range rng.IntN(3) {
			some = append(some, patterns[rng.IntN(len(patterns))])
		}
		return some
	}
	for range 5000 {
		var c Claims
		for range rng.IntN(5) {
			c.Grants = append(c.Grants, Grant{
				Actions: []Action{actions[rng.IntN(len(actions))]}, Resource: resources[rng.IntN(len(resources))],
				Keys: somePatterns(), Except: somePatterns(),
			})
		}
		for _, a := range actions {
			rules := c.Rules(a)
			for _, r := range resources {
				if some, all := rules.Allows(r); some != c.Allows(a, r) || all != c.AllowsKey(a, r, nil) {
					t.Fatalf("%s on %q: some %t, all %t with %#v", a, r, some, all, c.Grants)
				}
				for _, key := range keys {
					if got := rules.AllowsKey(r, key); got != c.AllowsKey(a, r, key) {
						t.Fatalf("%s on %q, key %q: %t with %#v", a, r, key, got, c.Grants)
					}
				}
			}
		}
	}
}
