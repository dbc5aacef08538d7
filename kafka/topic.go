// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/router"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// topic is a log on disk, as of one routing snapshot.
type topic struct {
	*control.Log
	name   string // as Kafka clients spell it
	routes []router.Shard
}

// storedName returns the name of a topic's log. It is empty if no topic can have the name, so that no
// grant matches.
func storedName(topicName string) string {
	if !control.ValidKafkaName(topicName) {
		return ""
	}
	return control.StoredName(topicName)
}

// topicOf reports false for a log that Kafka clients cannot see. A log in memory restarts its
// offsets, which they would not notice.
func topicOf(l *router.Log) (topic, bool) {
	info, _ := l.Info.(*control.Log)
	if info == nil || info.Storage == control.StorageMemory {
		return topic{}, false
	}
	t := topic{Log: info, name: info.Name, routes: l.Shards}
	if info.KafkaName != "" && !isInternal(info.KafkaName) && storedName(info.KafkaName) == info.Name {
		t.name = info.KafkaName
	}
	return t, true
}

// isInternal reports whether Kafka keeps its own state in a topic of this name. Tools that read such a
// topic would take an empty one for a cluster without groups or transactions.
func isInternal(topicName string) bool {
	return topicName == "__consumer_offsets" || topicName == "__transaction_state"
}

func (t topic) compacted() bool { return t.Keep == control.KeepNewest }

// topicActions returns the actions of which any one makes a topic visible.
func topicActions() []token.Action {
	return []token.Action{token.Publish, token.Subscribe, token.Consume, token.Read, token.Write, token.Manage}
}

// fullName returns the full name of a topic's log, which grants match.
func (u *user) fullName(topicName string) string {
	return control.FullName(u.tenant, u.namespace, storedName(topicName))
}

// claimsFor returns the user's claims for a topic, which need not exist.
func (u *user) claimsFor(topicName string) *token.Claims {
	if control.ValidName(topicName) {
		return u.claims()
	}
	return u.claims().Naming(u.fullName(topicName), control.FullName(u.tenant, u.namespace, topicName))
}

func (u *user) allowsAny(fullName string, actions []token.Action) bool {
	claims := u.claims()
	return slices.ContainsFunc(actions, func(a token.Action) bool { return claims.Allows(a, fullName) })
}

// authorize requires a valid topic name and one of the actions on it.
func (u *user) authorize(topicName string, actions ...token.Action) *errcode.Error {
	if !control.ValidKafkaName(topicName) {
		return errcode.New(errcode.InvalidTopic, "a topic's name must be %s", control.KafkaNameRule)
	}
	if isInternal(topicName) {
		return errcode.New(errcode.InvalidTopic, "Margay has no topic %s: read groups with ListGroups and OffsetFetch", topicName)
	}
	name, claims := u.fullName(topicName), u.claimsFor(topicName)
	if !slices.ContainsFunc(actions, func(a token.Action) bool { return claims.Allows(a, name) }) {
		return errcode.New(errcode.TopicAuthorizationFailed, "the API key does not grant %s on %s", actions[0], control.RealName(name, topicName))
	}
	return nil
}

// topic finds a topic on which the user has one of the actions. It checks the grant first, so that
// the error does not reveal whether the topic exists.
func (c *conn) topic(name string, actions ...token.Action) (topic, *errcode.Error) {
	if refusal := c.user.authorize(name, actions...); refusal != nil {
		return topic{}, refusal
	}
	m := c.srv.cfg.Broker.Routes().Load()
	if l, found := m.ByName(c.user.fullName(name)); found {
		// The token knows of a deletion that this broker has not seen. The name may be another log's now.
		if !m.Confirms(c.user.claims().LogDeleted) {
			return topic{}, errcode.New(errcode.LeaderNotAvailable, "the topic may have been replaced: this broker's catalog is out of date")
		}
		if t, ok := topicOf(l); ok && t.name == name {
			return t, nil
		}
	}
	return topic{}, errcode.New(errcode.UnknownTopicOrPartition, "there is no such topic")
}

// topicByID finds a topic on which the user has one of the actions. The topics of other namespaces
// are unknown.
func (c *conn) topicByID(id [16]byte, actions ...token.Action) (topic, *errcode.Error) {
	if l, found := c.srv.cfg.Broker.Routes().Load().ByID(id); found {
		if t, ok := topicOf(l); ok && l.Name == c.user.fullName(t.name) {
			if refusal := c.user.authorize(t.name, actions...); refusal != nil {
				return topic{}, refusal
			}
			return t, nil
		}
	}
	return topic{}, errcode.New(errcode.UnknownTopicID, "there is no such topic")
}

// topics returns the topics that the user can see, by name.
func (c *conn) topics() []topic {
	var all []topic
	prefix, actions := control.FullName(c.user.tenant, c.user.namespace, ""), topicActions()
	for l := range c.srv.cfg.Broker.Routes().Load().All() {
		if strings.HasPrefix(l.Name, prefix) && c.user.allowsAny(l.Name, actions) {
			if t, ok := topicOf(l); ok {
				all = append(all, t)
			}
		}
	}
	slices.SortFunc(all, func(a, b topic) int { return cmp.Compare(a.name, b.name) })
	return all
}

// checkLeader requires that this broker leads a partition. If the lookup of the topic failed, it
// returns that error.
func (c *conn) checkLeader(t topic, lookup *errcode.Error, partition int32) *errcode.Error {
	switch {
	case lookup != nil:
		return lookup
	case partition < 0 || int(partition) >= len(t.routes):
		return errcode.New(errcode.UnknownTopicOrPartition, "the topic has %d partitions", len(t.routes))
	case t.routes[partition].Leader != c.srv.cfg.Node:
		return errcode.New(errcode.NotLeaderOrFollower, "this broker does not lead the partition")
	}
	return nil
}

// awaitRoutes waits until done reports true, or ctx ends. It asks after each change of the routes.
func (s *Server) awaitRoutes(ctx context.Context, done func() bool) {
	for {
		changed := s.cfg.Broker.Routes().Changed() // before done, or a change in between would be missed
		if done() {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
