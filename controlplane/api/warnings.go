// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// maxScopeLookups bounds the namespaces that the warnings of one request look up.
const maxScopeLookups = 100

// scope is a namespace, or a whole tenant if namespace is "*". The tenant may be "*" too.
type scope struct{ tenant, namespace string }

// scopeOf returns the scope of a resource in a grant of the tenant owner.
func scopeOf(owner, resource string) scope {
	switch levels := strings.Split(resource, "/"); {
	case resource == "*":
		return scope{owner, "*"}
	case len(levels) == 1:
		return scope{owner, control.DefaultNamespace}
	case len(levels) == 2:
		return scope{owner, levels[0]}
	default:
		return scope{levels[0], levels[1]}
	}
}

// scopeChecker warns of grants on tenants and namespaces that do not exist. Such a grant is valid, because
// they may be created later, but more often it has a typo.
type scopeChecker struct {
	api      *API
	checked  map[scope]bool
	lookups  int
	warnings []string
}

// check adds a warning for each scope that it meets for the first time. The grants must have been accepted
// for the tenant owner, which shows that the caller may know of their scopes.
func (c *scopeChecker) check(ctx context.Context, owner string, grants []token.Grant) {
	for _, g := range grants {
		s := scopeOf(owner, g.Resource)
		if c.checked[s] || s.tenant == "*" || c.lookups == maxScopeLookups {
			continue
		}
		c.checked[s] = true
		c.lookups++
		if missing := c.missing(ctx, s); missing != "" {
			c.warnings = append(c.warnings, fmt.Sprintf("the grant %s names %s, which does not exist yet", token.FormatGrant(g), missing))
		}
	}
}

// missing names the scope if it is known not to exist, and otherwise returns "".
func (c *scopeChecker) missing(ctx context.Context, s scope) string {
	t := c.api.cfg.Tenancy
	switch {
	case s.tenant == control.DefaultTenant && (s.namespace == "*" || s.namespace == control.DefaultNamespace):
		// These are usable without being created.
	case s.namespace == "*":
		if _, err := t.Tenants().Get(ctx, "", s.tenant); errors.Is(err, code.NotFound) {
			return "the tenant " + s.tenant
		}
	default:
		if _, err := t.Namespaces().Get(ctx, s.tenant, s.namespace); errors.Is(err, code.NotFound) {
			return "the namespace " + s.tenant + "/" + s.namespace
		}
	}
	return ""
}

// grantWarnings returns the warnings for the grants of a role or a key of the request's tenant.
func (a *API) grantWarnings(ctx context.Context, grants []token.Grant) []string {
	c := scopeChecker{api: a, checked: map[scope]bool{}}
	c.check(ctx, of(ctx).param("tenant"), grants)
	return c.warnings
}

// manifestWarnings returns the warnings for the roles of a valid manifest.
func (a *API) manifestWarnings(ctx context.Context, m *control.Manifest) []string {
	c := scopeChecker{api: a, checked: map[scope]bool{}}
	for _, t := range m.Tenants { // a dry run has not created these
		c.checked[scope{t.Name, "*"}] = true
		for _, n := range t.Namespaces {
			c.checked[scope{t.Name, n.Name}] = true
		}
	}
	for _, t := range m.Tenants {
		for _, role := range t.Roles {
			c.check(ctx, t.Name, role.Grants)
		}
	}
	return c.warnings
}

// withFilterWarnings adds to a group's document the warnings for its filter.
func withFilterWarnings(g control.GroupDocument) control.GroupDocument {
	g.Warnings = g.Settings.Filter.WildcardWarnings()
	return g
}

// warnedOutput is a response without a body. Its header is [control.WarningHeader].
type warnedOutput struct {
	Warning string `header:"Margay-Warning" doc:"Present if the filter seems to use another system's wildcards; the group's document has all warnings"`
}

func filterWarning(f *control.KeyFilter) *warnedOutput {
	if warnings := f.WildcardWarnings(); len(warnings) > 0 {
		return &warnedOutput{Warning: warnings[0]}
	}
	return &warnedOutput{}
}

// checkWildcards refuses a pattern such as orders.# with advice. The brokers would refuse it without.
func checkWildcards(f *control.KeyFilter) error {
	if err := f.CheckWildcards(); err != nil {
		return code.New(code.BadRequest, "%w", err)
	}
	return nil
}
