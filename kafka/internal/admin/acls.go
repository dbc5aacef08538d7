// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/acl"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// maxACLs limits the entries of one response.
const maxACLs = 100_000

// errACLs has the code of a Kafka broker without an authorizer, which admin tools expect.
func errACLs() *errcode.Error {
	return errcode.New(errcode.SecurityDisabled,
		"ACLs only show Margay's grants: change them with `margay key create --grant`, `margay role update` or `margay key revoke`")
}

// DescribeACLs shows the grants in the user's namespace. A user who may list the tenant's API keys sees theirs,
// and every user sees its own.
func (h *Handler) DescribeACLs(ctx context.Context, r *kmsg.DescribeACLsRequest) kmsg.Response {
	out := kmsg.NewPtrDescribeACLsResponse()
	entries, refusal := h.findACLs(ctx, r)
	if refusal != nil {
		out.ErrorCode, out.ErrorMessage = refusal.Fields()
	}
	out.Resources = acl.Group(entries)
	return out
}

func (h *Handler) findACLs(ctx context.Context, filter *kmsg.DescribeACLsRequest) ([]acl.Entry, *errcode.Error) {
	if h.Dev {
		return nil, errcode.New(errcode.SecurityDisabled, "developer mode has no logins, and so no ACLs")
	}
	u, claims := h.user, h.user.Claims()
	var entries []acl.Entry
	add := func(holder string, grants []token.Grant) (fits bool) {
		for _, g := range grants {
			for _, e := range acl.Of(holder, g, u.Tenant, u.Namespace) {
				if e.Matches(filter) {
					entries = append(entries, e)
				}
			}
		}
		return len(entries) <= maxACLs
	}
	self := claims.Name
	if claims.Tenant != u.Tenant { // this tenant may have a key of the same name
		self = claims.Tenant + "/" + self
	}
	add(self, claims.Grants)
	// Only operators administer the default tenant.
	if claims.Operator() || (u.Tenant != control.DefaultTenant && claims.Administers(u.Tenant)) {
		if err := h.eachKey(ctx, add); err != nil {
			return nil, adminError(err)
		}
	}
	if len(entries) > maxACLs {
		return nil, errcode.New(errcode.PolicyViolation, "more than %d ACLs match: filter by principal or topic, or use `margay key list`", maxACLs)
	}
	return entries, nil
}

// eachKey passes the grants of the tenant's unexpired keys to visit, until that returns false.
func (h *Handler) eachKey(ctx context.Context, visit func(name string, grants []token.Grant) bool) error {
	ctx, cancel := context.WithTimeout(ctx, protocol.RequestTimeout)
	defer cancel()
	plane, err := h.user.ControlPlane()
	if err != nil {
		return err
	}
	defer plane.Close()
	roles := map[string][]token.Grant{}
	for role, err := range plane.Tenancy().Roles(h.user.Tenant).All(ctx) {
		if err != nil {
			return err
		}
		roles[role.Name] = role.Grants
	}
	for key, err := range plane.Tenancy().Keys(h.user.Tenant).All(ctx) {
		if err != nil {
			return err
		}
		if !key.ExpiresAt.IsZero() && key.ExpiresAt.Before(time.Now()) {
			continue
		}
		for _, name := range key.Roles {
			key.Grants = append(key.Grants, roles[name]...)
		}
		if !visit(key.Name, key.Grants) {
			break
		}
	}
	return nil
}

// CreateACLs refuses each ACL.
func (*Handler) CreateACLs(_ context.Context, r *kmsg.CreateACLsRequest) kmsg.Response {
	out := kmsg.NewPtrCreateACLsResponse()
	code, message := errACLs().Fields()
	for range r.Creations {
		out.Results = append(out.Results, kmsg.CreateACLsResponseResult{ErrorCode: code, ErrorMessage: message})
	}
	return out
}

// DeleteACLs refuses each filter.
func (*Handler) DeleteACLs(_ context.Context, r *kmsg.DeleteACLsRequest) kmsg.Response {
	out := kmsg.NewPtrDeleteACLsResponse()
	code, message := errACLs().Fields()
	for range r.Filters {
		out.Results = append(out.Results, kmsg.DeleteACLsResponseResult{ErrorCode: code, ErrorMessage: message})
	}
	return out
}
