// SPDX-License-Identifier: Apache-2.0

// Package acl translates grants to Kafka's ACLs, for display. Nothing is enforced through it.
package acl

import (
	"cmp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/internal/narrow"
	"margay.dev/kafka/internal/user"
	"margay.dev/wire/token"
)

const (
	wildcard = "*"
	literal  = kmsg.ACLResourcePatternTypeLiteral
	prefixed = kmsg.ACLResourcePatternTypePrefixed
)

type resource struct {
	kind    kmsg.ACLResourceType
	name    string
	pattern kmsg.ACLResourcePatternType
}

// Entry allows one operation from every host.
type Entry struct {
	resource
	principal string
	operation kmsg.ACLOperation
}

// Of returns the entries for a holder's grant in one namespace. They follow the checks of package user.
func Of(holder string, g token.Grant, tenant, namespace string) (entries []Entry) {
	claims := token.Claims{Grants: []token.Grant{g}}
	has := func(a token.Action) bool { return claims.AllowsSome(a, tenant, namespace) }
	allow := func(r resource, operations ...kmsg.ACLOperation) {
		for _, o := range operations {
			entries = append(entries, Entry{r, "User:" + holder, o})
		}
	}
	topic := topicOf(g)
	groups := resource{kmsg.ACLResourceTypeGroup, wildcard, literal}
	if slices.ContainsFunc(user.TopicActions(), has) {
		allow(topic, kmsg.ACLOperationDescribe, kmsg.ACLOperationDescribeConfigs)
	}
	if (has(token.Subscribe) || has(token.Consume)) && len(g.Keys) == 0 { // a grant that is limited to some keys cannot fetch
		allow(topic, kmsg.ACLOperationRead)
		allow(groups, kmsg.ACLOperationRead, kmsg.ACLOperationDescribe)
	}
	if (has(token.Consume) && len(g.Keys) == 0) || has(token.Manage) { // consume covers only share groups
		allow(groups, kmsg.ACLOperationDelete, kmsg.ACLOperationDescribeConfigs, kmsg.ACLOperationAlterConfigs)
	}
	if has(token.Publish) || has(token.Write) {
		allow(topic, kmsg.ACLOperationWrite)
		for _, ids := range transactionalIDs(holder, g) {
			allow(ids, kmsg.ACLOperationWrite, kmsg.ACLOperationDescribe)
		}
	}
	if has(token.Manage) {
		allow(topic, kmsg.ACLOperationCreate, kmsg.ACLOperationDelete, kmsg.ACLOperationAlter, kmsg.ACLOperationAlterConfigs)
		allow(groups, kmsg.ACLOperationDescribe)
	}
	return entries
}

// transactionalIDs returns the ids that the holder of a grant to produce may use.
func transactionalIDs(holder string, g token.Grant) []resource {
	const kind = kmsg.ACLResourceTypeTransactionalId
	if len(g.Keys) == 0 {
		return []resource{{kind, wildcard, literal}}
	}
	ids := []resource{{kind, holder, literal}}
	for _, separator := range narrow.Separators {
		ids = append(ids, resource{kind, holder + string(separator), prefixed})
	}
	return ids
}

func topicOf(g token.Grant) resource {
	name := cmp.Or(g.KafkaName, g.Resource[strings.LastIndexByte(g.Resource, '/')+1:])
	if prefix, ok := strings.CutSuffix(name, wildcard); ok && prefix != "" {
		return resource{kmsg.ACLResourceTypeTopic, prefix, prefixed}
	}
	return resource{kmsg.ACLResourceTypeTopic, name, literal}
}

// Matches reports whether a request's filter selects the entry.
func (e Entry) Matches(f *kmsg.DescribeACLsRequest) bool {
	return e.matchesName(f) &&
		(f.ResourceType == kmsg.ACLResourceTypeAny || f.ResourceType == e.kind) &&
		(f.Principal == nil || *f.Principal == e.principal) &&
		(f.Host == nil || *f.Host == wildcard) &&
		(f.Operation == kmsg.ACLOperationAny || f.Operation == e.operation) &&
		(f.PermissionType == kmsg.ACLPermissionTypeAny || f.PermissionType == kmsg.ACLPermissionTypeAllow)
}

func (r resource) matchesName(f *kmsg.DescribeACLsRequest) bool {
	named := f.ResourceName == nil || *f.ResourceName == r.name
	switch {
	case f.Version == 0: // its response cannot express a prefix
		return named && r.pattern == literal
	case f.ResourcePatternType == kmsg.ACLResourcePatternTypeMatch: // selects every entry that affects the name
		return named || r.name == wildcard || (r.pattern == prefixed && strings.HasPrefix(*f.ResourceName, r.name))
	}
	return named && (f.ResourcePatternType == kmsg.ACLResourcePatternTypeAny || f.ResourcePatternType == r.pattern)
}

// Group sorts entries in place, and returns them by resource and without duplicates.
func Group(entries []Entry) (out []kmsg.DescribeACLsResponseResource) {
	slices.SortFunc(entries, func(a, b Entry) int {
		return cmp.Or(cmp.Compare(a.kind, b.kind), cmp.Compare(a.name, b.name), cmp.Compare(a.pattern, b.pattern),
			cmp.Compare(a.principal, b.principal), cmp.Compare(a.operation, b.operation))
	})
	var current resource
	for _, e := range slices.Compact(entries) {
		if e.resource != current {
			current = e.resource
			out = append(out, kmsg.DescribeACLsResponseResource{ResourceType: e.kind, ResourceName: e.name, ResourcePatternType: e.pattern})
		}
		last := &out[len(out)-1]
		last.ACLs = append(last.ACLs, kmsg.DescribeACLsResponseResourceACL{
			Principal: e.principal, Host: wildcard, Operation: e.operation, PermissionType: kmsg.ACLPermissionTypeAllow,
		})
	}
	return out
}
