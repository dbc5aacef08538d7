// SPDX-License-Identifier: Apache-2.0

package user

import (
	"slices"
	"strings"

	"margay.dev/internal/narrow"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/wire/token"
)

// MayUseGroups reports whether the user has one of the actions on some topic of the namespace. A grant
// that is limited to some keys cannot fetch, and so does not count.
func (u *User) MayUseGroups(actions ...token.Action) bool {
	return narrow.AllowsSomeWholeLog(u.Claims(), u.Tenant, u.Namespace, actions...)
}

// Reach returns the topics of the namespace on which the user has one of the actions, for all keys.
func (u *User) Reach(actions ...token.Action) group.Reach {
	var all group.Reach
	for _, g := range u.Claims().Grants {
		one := token.Claims{Grants: []token.Grant{g}}
		if len(g.Keys) == 0 && slices.ContainsFunc(actions, func(a token.Action) bool { return one.AllowsSome(a, u.Tenant, u.Namespace) }) {
			all = append(all, g.Resource[strings.LastIndexByte(g.Resource, '/')+1:])
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// MayUseOffsets reports whether the user may read and commit a group's offsets in a topic.
func (u *User) MayUseOffsets(topicName string) bool {
	name, claims := u.FullName(topicName), u.claimsFor(topicName)
	return claims.AllowsKey(token.Subscribe, name, nil) || claims.Allows(token.Manage, name)
}

// MayDeleteOffsets reports whether the user may delete a group's offsets in a topic. Grants name no groups,
// so subscribe is not enough: the group may be another application's.
func (u *User) MayDeleteOffsets(topicName string) bool {
	return u.claimsFor(topicName).Allows(token.Manage, u.FullName(topicName))
}

// MaySeeMembers reports whether the user has one of the actions on each topic that a group's members read.
// If no topics are known, the user needs that on the whole namespace.
func (u *User) MaySeeMembers(topics []string, actions ...token.Action) bool {
	reach := u.Reach(actions...)
	if len(topics) == 0 {
		return slices.Contains(reach, "*")
	}
	return !slices.ContainsFunc(topics, func(topic string) bool { return !reach.Covers(topic) })
}

// GroupName checks a group's name, and that the user has one of the actions.
func (u *User) GroupName(id string, actions ...token.Action) (groupstore.Name, *errcode.Error) {
	n := groupstore.Name{Tenant: u.Tenant, Namespace: u.Namespace, Group: id}
	switch {
	case !u.MayUseGroups(actions...):
		return n, errcode.New(errcode.GroupAuthorizationFailed, "the API key does not grant %s on any topic in %s/%s", actions[0], u.Tenant, u.Namespace)
	case !group.ValidName(id):
		return n, errcode.New(errcode.InvalidGroupID, "a group's name must be 1 to %d bytes of UTF-8", group.MaxName)
	}
	return n, nil
}

// MayUseTransactions reports whether the user has one of the actions, or may produce, on some topic of
// the namespace.
func (u *User) MayUseTransactions(actions ...token.Action) bool {
	for _, a := range append(actions, token.Publish, token.Write) {
		if u.Claims().AllowsSome(a, u.Tenant, u.Namespace) {
			return true
		}
	}
	return false
}

// TransactionalIDs returns the test of whether a user who [User.MayUseTransactions] may use an id. If its
// grants are limited to some keys, it has only the ids of its own name: taking an id aborts its transaction.
func (u *User) TransactionalIDs(actions ...token.Action) (mayUse func(id string) bool) {
	claims := u.Claims()
	all := narrow.AllowsSomeWholeLog(claims, u.Tenant, u.Namespace, append(actions, token.Publish, token.Write)...)
	return func(id string) bool { return all || narrow.Owns(claims.Name, id) }
}

// TransactionalName checks a transactional id, and that the user may use it to produce or for one of the actions.
func (u *User) TransactionalName(id string, actions ...token.Action) (groupstore.Name, *errcode.Error) {
	n := groupstore.Name{Tenant: u.Tenant, Namespace: u.Namespace, Group: id}
	switch {
	case !u.MayUseTransactions(actions...):
		return n, errcode.New(errcode.TransactionalIDAuthorizationFailed, "the API key does not grant publish on any topic in %s/%s", u.Tenant, u.Namespace)
	case !u.TransactionalIDs(actions...)(id):
		holder := u.Claims().Name
		return n, errcode.New(errcode.TransactionalIDAuthorizationFailed,
			"the API key is limited to some record keys, so its transactional.id must be %q or begin with %q", holder, holder+"-")
	case !group.ValidName(id):
		return n, errcode.New(errcode.InvalidRequest, "transactional.id must be 1 to %d bytes of UTF-8", group.MaxName)
	}
	return n, nil
}
