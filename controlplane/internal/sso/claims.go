// SPDX-License-Identifier: Apache-2.0

package sso

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"margay.dev/wire/control"
)

// maxName is the longest subject that OpenID Connect allows, in bytes.
const maxName = 255

// User is the holder of a valid ID token.
type User struct {
	Name    string
	Roles   []string // empty if the user is blocked or matches no mapping
	Expires time.Time
}

type claims map[string]json.RawMessage

func (c claims) user(p *control.ProviderSpec, expires time.Time) (User, error) {
	// Some providers let users enter any address.
	if !slices.Equal(c.values("email_verified"), []string{"true"}) {
		delete(c, "email")
	}
	names := c.values(p.IDClaim)
	if len(names) != 1 || names[0] == "" || len(names[0]) > maxName || strings.ContainsFunc(names[0], unicode.IsControl) {
		return User{}, fmt.Errorf("claim %q is missing, unverified or not a valid user name", p.IDClaim)
	}
	u := User{Name: names[0], Expires: expires}
	if slices.Contains(p.Blocked, u.Name) {
		return u, nil
	}
	for _, m := range p.Mappings {
		if slices.Contains(c.values(m.Claim), m.Value) && !slices.Contains(u.Roles, m.Role) {
			u.Roles = append(u.Roles, m.Role)
		}
	}
	return u, nil
}

// values returns a claim's value, or the elements of a list, as text. If no claim has the whole name,
// a dot in it selects a member of an object.
func (c claims) values(name string) (values []string) {
	raw, ok := c[name]
	if !ok {
		var nested claims
		if outer, inner, dotted := strings.Cut(name, "."); dotted && json.Unmarshal(c[outer], &nested) == nil {
			return nested.values(inner)
		}
		return nil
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
