// SPDX-License-Identifier: Apache-2.0

package sso

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"margay.dev/wire/control"
)

// maxName is the longest subject that OpenID Connect allows, in bytes.
const maxName = 255

// ErrGroupsOmitted accompanies a valid [User] without roles whose issuer left out a mapped claim.
// Entra does that for a user in more than 200 groups.
var ErrGroupsOmitted = errors.New("the issuer left the groups out of the ID token because there are too many: " +
	"have it send only the groups assigned to the application, or map app roles")

// User is the holder of a valid token.
type User struct {
	Name    string
	Roles   []string // empty if the user is blocked or matches no mapping
	Expires time.Time
}

type claims map[string]json.RawMessage

func (c claims) user(p *control.ProviderSpec, expires time.Time) (User, error) {
	// Some providers let users enter any address. Entra has its own claim for a verified one.
	verified := c.values("email_verified")
	if verified == nil {
		verified = c.values("xms_edov")
	}
	if !slices.Equal(verified, []string{"true"}) {
		delete(c, "email")
	}
	names := c.values(p.IDClaim)
	if len(names) != 1 || names[0] == "" || len(names[0]) > maxName || strings.ContainsFunc(names[0], unicode.IsControl) {
		return User{}, fmt.Errorf("claim %q is missing, unverified or not a valid user name", p.IDClaim)
	}
	u := User{Name: names[0], Expires: expires}
	if slices.ContainsFunc(p.Blocked, func(name string) bool {
		return name == u.Name || (strings.Contains(name, "@") && strings.EqualFold(name, u.Name))
	}) {
		return u, nil
	}
	for _, m := range p.Mappings {
		if c.has(m.Claim, m.Value) && !slices.Contains(u.Roles, m.Role) {
			u.Roles = append(u.Roles, m.Role)
		}
	}
	if len(u.Roles) == 0 && slices.ContainsFunc(p.Mappings, func(m control.RoleMapping) bool {
		return c.values("_claim_names."+m.Claim) != nil || (m.Claim == "groups" && c.values("hasgroups") != nil)
	}) {
		return u, ErrGroupsOmitted
	}
	return u, nil
}

// has reports whether a claim equals or lists a value.
func (c claims) has(name, value string) bool {
	if slices.Contains(c.values(name), value) {
		return true
	}
	// Only scopes are separated by spaces (RFC 6749, section 3.3): the group "former admins" is not "admins".
	// The value is never split, or a mapping of "read write" would admit a token with one of them.
	var scopes string
	if (name != "scope" && name != "scp") || json.Unmarshal(c[name], &scopes) != nil {
		return false
	}
	return slices.Contains(strings.Split(scopes, " "), value)
}

// values returns a claim's value, or the elements of a list, as text. If no claim has the whole name,
// any dot in it may select a member of an object, as the second one in "kubernetes.io.namespace".
func (c claims) values(name string) (values []string) {
	raw, ok := c[name]
	if !ok {
		for i := 0; i < len(name) && values == nil; i++ {
			var nested claims
			if name[i] == '.' && json.Unmarshal(c[name[:i]], &nested) == nil {
				values = nested.values(name[i+1:])
			}
		}
		return values
	}
	var list []json.RawMessage
	if json.Unmarshal(raw, &list) != nil {
		list = []json.RawMessage{raw}
	}
	for _, element := range list {
		var s string
		if json.Unmarshal(element, &s) != nil {
			s = string(element)
		}
		values = append(values, s)
	}
	return values
}
