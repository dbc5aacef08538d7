// SPDX-License-Identifier: Apache-2.0

package user

import (
	"cmp"
	"slices"
	"strings"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// TopicActions returns the actions of which any one makes a topic visible.
func TopicActions() []token.Action {
	return []token.Action{token.Publish, token.Subscribe, token.Consume, token.Read, token.Write, token.Manage}
}

// FullName returns the full name of a topic's log, which grants match.
func (u *User) FullName(topicName string) string {
	return control.FullName(u.Tenant, u.Namespace, catalog.StoredName(topicName))
}

// claimsFor returns the user's claims for a topic, which need not exist.
func (u *User) claimsFor(topicName string) *token.Claims {
	if control.ValidName(topicName) {
		return u.Claims()
	}
	return u.Claims().Naming(u.FullName(topicName), control.FullName(u.Tenant, u.Namespace, topicName))
}

func (u *User) allowsAny(fullName string, actions []token.Action) bool {
	claims := u.Claims()
	return slices.ContainsFunc(actions, func(a token.Action) bool { return claims.Allows(a, fullName) })
}

// Authorize requires a valid topic name and one of the actions on it.
func (u *User) Authorize(topicName string, actions ...token.Action) *errcode.Error {
	if !control.ValidKafkaName(topicName) {
		return errcode.New(errcode.InvalidTopic, "a topic's name must be %s", control.KafkaNameRule)
	}
	if catalog.IsInternal(topicName) {
		return errcode.New(errcode.InvalidTopic, "Margay has no topic %s: read groups with ListGroups and OffsetFetch", topicName)
	}
	name, claims := u.FullName(topicName), u.claimsFor(topicName)
	if !slices.ContainsFunc(actions, func(a token.Action) bool { return claims.Allows(a, name) }) {
		return errcode.New(errcode.TopicAuthorizationFailed, "the API key does not grant %s on %s", actions[0], control.RealName(name, topicName))
	}
	return nil
}

// Topic finds a topic on which the user has one of the actions. It checks the grant first, so that
// the error does not reveal whether the topic exists.
func (u *User) Topic(name string, actions ...token.Action) (catalog.Topic, *errcode.Error) {
	if refusal := u.Authorize(name, actions...); refusal != nil {
		return catalog.Topic{}, refusal
	}
	m := u.catalog.Routes().Load()
	if l, found := m.ByName(u.FullName(name)); found {
		// The token knows of a deletion that this broker has not seen. The name may be another log's now.
		if !m.Confirms(u.Claims().LogDeleted) {
			return catalog.Topic{}, errcode.New(errcode.LeaderNotAvailable, "the topic may have been replaced: this broker's catalog is out of date")
		}
		if t, ok := catalog.TopicOf(l); ok && t.TopicName == name {
			return t, nil
		}
	}
	return catalog.Topic{}, errcode.New(errcode.UnknownTopicOrPartition, "there is no such topic")
}

// TopicByID finds a topic on which the user has one of the actions. The topics of other namespaces
// are unknown.
func (u *User) TopicByID(id [16]byte, actions ...token.Action) (catalog.Topic, *errcode.Error) {
	if l, found := u.catalog.Routes().Load().ByID(id); found {
		if t, ok := catalog.TopicOf(l); ok && l.Name == u.FullName(t.TopicName) {
			if refusal := u.Authorize(t.TopicName, actions...); refusal != nil {
				return catalog.Topic{}, refusal
			}
			return t, nil
		}
	}
	return catalog.Topic{}, errcode.New(errcode.UnknownTopicID, "there is no such topic")
}

// Topics returns the topics that the user can see, by name.
func (u *User) Topics() []catalog.Topic {
	var all []catalog.Topic
	prefix, actions := control.FullName(u.Tenant, u.Namespace, ""), TopicActions()
	for l := range u.catalog.Routes().Load().All() {
		if strings.HasPrefix(l.Name, prefix) && u.allowsAny(l.Name, actions) {
			if t, ok := catalog.TopicOf(l); ok {
				all = append(all, t)
			}
		}
	}
	slices.SortFunc(all, func(a, b catalog.Topic) int { return cmp.Compare(a.TopicName, b.TopicName) })
	return all
}

// AllowsWholeTopic reports whether the user has one of the actions on a topic, without a limit to some keys.
func (u *User) AllowsWholeTopic(t catalog.Topic, actions ...token.Action) bool {
	claims, name := u.Claims(), t.FullName()
	return slices.ContainsFunc(actions, func(a token.Action) bool { return claims.AllowsKey(a, name, nil) })
}

// MayFetch reports whether the user may read all of a topic, which need not exist.
func (u *User) MayFetch(topicName string) bool {
	return u.claimsFor(topicName).AllowsKey(token.Subscribe, u.FullName(topicName), nil)
}
