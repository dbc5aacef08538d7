// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// acmeKey creates a key in the tenant acme. The first grant comes through a role.
func (s *server) acmeKey(name string, texts ...string) string {
	s.tb.Helper()
	var grants []token.Grant
	for _, text := range texts {
		g, err := token.ParseGrant(text)
		must(s.tb, err)
		grants = append(grants, g)
	}
	ctx, tenancy := within(s.tb), s.control.Tenancy()
	_, err := tenancy.Tenants().Create(ctx, control.ScopeSpec{Name: "acme"})
	must(s.tb, err)
	_, err = tenancy.Roles("acme").Create(ctx, control.RoleSpec{Name: name, Grants: grants[:1]})
	must(s.tb, err)
	key, err := tenancy.Keys("acme").Create(ctx, control.APIKeySpec{Name: name, Roles: []string{name}, Grants: grants[1:]})
	must(s.tb, err)
	return key.Secret
}

func TestACLsShowTheGrantsThatTheUserMayList(t *testing.T) {
	simulate(t, testACLsShowTheGrantsThatTheUserMayList)
}

func testACLsShowTheGrantsThatTheUserMayList(t *testing.T) {
	s := startNode(t, local.KafkaTLS)
	admin := s.acmeKey("ui", "admin", "subscribe:prod/*")
	shop := s.acmeKey("shop", "subscribe:prod/shop-*", "publish:prod/Orders", "subscribe:test/t", "subscribe:prod/keyed:a")
	const read, write = kmsg.ACLOperationRead, kmsg.ACLOperationWrite
	for _, c := range []struct {
		key    string
		filter kmsg.DescribeACLsRequest
		want   string
	}{
		{admin, kmsg.DescribeACLsRequest{Operation: read}, "User:ui LITERAL *, User:shop PREFIXED shop-"},
		{shop, kmsg.DescribeACLsRequest{Operation: read}, "User:shop PREFIXED shop-"},
		{admin, kmsg.DescribeACLsRequest{Operation: write}, "User:shop LITERAL Orders"},
		{admin, kmsg.DescribeACLsRequest{Operation: read, ResourceName: new("other")}, "User:ui LITERAL *"},
		{admin, kmsg.DescribeACLsRequest{Operation: read, ResourceName: new("shop-1"), Principal: new("User:shop")}, "User:shop PREFIXED shop-"},
	} {
		conn := s.dial()
		expectCode(t, "login", conn.login("acme/prod", c.key), nil)
		c.filter.ResourceType = kmsg.ACLResourceTypeTopic
		c.filter.ResourcePatternType = kmsg.ACLResourcePatternTypeMatch
		c.filter.PermissionType = kmsg.ACLPermissionTypeAny
		var got []string
		for _, r := range conn.call(3, &c.filter).(*kmsg.DescribeACLsResponse).Resources {
			for _, a := range r.ACLs {
				got = append(got, fmt.Sprint(a.Principal, " ", r.ResourcePatternType, " ", r.ResourceName))
			}
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("got %q, want %s", got, c.want)
		}
	}
}

func TestTenantAdministratorCannotClaimASubject(t *testing.T) {
	simulate(t, testTenantAdministratorCannotClaimASubject)
}

func testTenantAdministratorCannotClaimASubject(t *testing.T) {
	s := startNode(t, local.KafkaTLS)
	admin := s.controlAs(s.acmeKey("boss", "admin")).Tenancy()
	_, created := admin.Keys("acme").Create(within(t), control.APIKeySpec{Name: "k", Subject: "CN=a"})
	_, updated := admin.UpdateKey(within(t), "acme", "boss", control.KeyUpdate{Subject: new("CN=a")})
	if !errors.Is(created, code.PermissionDenied) || !errors.Is(updated, code.PermissionDenied) {
		t.Errorf("create: %v; update: %v", created, updated)
	}
}
