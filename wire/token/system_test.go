// SPDX-License-Identifier: Apache-2.0

package token

import "testing"

func TestNoWildcardMatchesTheSystemTenant(t *testing.T) {
	const log = SystemTenant + "/_kafka/_groups"
	for resource, want := range map[string]bool{AllResources: false, "*/*/*": false, "*/_kafka/_groups": false, log: true} {
		c := Claims{Grants: []Grant{{Actions: []Action{Any}, Resource: resource}}}
		if packed, _ := c.Rules(Publish).Allows(log); c.Allows(Write, log) != want || packed != want {
			t.Errorf("a grant on %s: want %v", resource, want)
		}
	}
}
