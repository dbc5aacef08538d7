// SPDX-License-Identifier: Apache-2.0

package token_test

import (
	"testing"

	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

type catalog map[string]string

func (c catalog) RealName(log string) (string, bool) {
	name, ok := c[log]
	return name, ok
}

func claimsOn(resource string, names token.Names) *token.Claims {
	c := &token.Claims{Grants: []token.Grant{{Actions: []token.Action{token.Any}, Resource: resource}}}
	c.UseNames(names)
	return c
}

func TestPrefixMatchesOnlyRealNames(t *testing.T) {
	names := catalog{}
	for _, name := range []string{"a/b/Shop", "a/b/Shop-EU", "a/b/_shop-x", "a/b/shop-Orders", "a/b/shop-0123456789abcdef"} {
		names[control.StoredName(name)] = name
	}
	for _, c := range []struct {
		grant, name string
		want        bool
	}{
		{"a/b/shop-*", "a/b/shop-", true},
		{"a/b/shop-*", "a/b/shop-orders", true},
		{"a/b/shop-*", "a/b/shop-Orders", true},
		{"a/b/shop-*", "a/b/shop-0123456789abcdef", true},
		{"a/*/Shop*", "a/b/Shop-EU", true},
		{"a/b/shop-*", "a/b/shop", false},
		{"a/b/shop-*", "a/c/shop-orders", false},
		{"a/b/shop-*", "a/b/Shop", false}, // stored as "shop-" and a hash
		{"a/b/shop-*", "a/b/Shop-EU", false},
		{"a/b/shop-*", "a/b/_shop-x", false},
		{"a/b/shop-*", "a/b/shop-Missing", false},
		{"a/b*/x", "a/bc/x", false},
	} {
		claims, log := claimsOn(c.grant, names), control.StoredName(c.name)
		packed, _ := claims.Rules(token.Publish).Allows(log)
		if got := claims.Allows(token.Publish, log); got != c.want || packed != c.want {
			t.Errorf("%s on %s: %v, and %v as rules", c.grant, c.name, got, packed)
		}
	}
	claims, log := claimsOn("a/b/shop-*", names), control.StoredName("a/b/shop-Orders")
	if n := testing.AllocsPerRun(10, func() { claims.Allows(token.Publish, log) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
	if claimsOn("a/b/shop-*", nil).Allows(token.Publish, log) {
		t.Error("a name with a hash matched without its real name")
	}
}

func TestPrefixCreatesOnlyTopicsThatItCovers(t *testing.T) {
	taken := control.StoredName("a/b/Shop-Taken")
	for _, c := range []struct {
		grant, name string
		want        bool
	}{
		{"a/b/Shop-*", "a/b/Shop-New", true},
		{"a/b/shop-*", "a/b/Shop-New", false},
		{"a/b/shop-*", control.StoredName("a/b/Shop-New"), false},
		{"a/b/Shop-*", "a/b/Shop-Taken", false}, // that log is no topic of this name
	} {
		log := control.StoredName(c.name)
		if got := claimsOn(c.grant, catalog{taken: taken}).Naming(log, c.name).Allows(token.Manage, log); got != c.want {
			t.Errorf("%s creates %s: %v", c.grant, c.name, got)
		}
	}
}

func TestGrantsOnSomeLogsMakeNoOperator(t *testing.T) {
	for _, resource := range []string{"*/*/node", "*/*/n*", "*/*/metrics", "*/*/backup", "*/*/_*", "a/*/_tenant"} {
		c := claimsOn(resource, catalog{})
		if c.Operator() || c.MayScrape() || c.Administers("a") || c.Allows(token.Any, control.BackupResource) || c.Allows(token.Read, control.KafkaGroupsLog) {
			t.Errorf("%s grants more than logs", resource)
		}
	}
}
