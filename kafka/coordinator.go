// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/coordinator"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// Values of FindCoordinatorRequest.CoordinatorType.
const (
	coordinatorOfGroup       = 0
	coordinatorOfTransaction = 1
)

// groupListRequest limits the requests that name many groups. It holds all the groups that a tenant
// may have, under the longest names.
const groupListRequest = control.KafkaGroupsShards*coordinator.TenantGroups*(group.MaxName+4) + smallRequest

// registerGroups lists the requests of consumer groups, with the versions of Kafka 3.6 and
// those that the consumer protocol needs.
func registerGroups(m map[int16]api) {
	register(m, 0, 4, groupListRequest, (*conn).findCoordinator)
	register(m, 0, 9, largeRequest, (*conn).joinGroup)
	register(m, 0, 5, largeRequest, (*conn).syncGroup)
	register(m, 0, 4, smallRequest, (*conn).heartbeat)
	register(m, 0, 5, largeRequest, (*conn).leaveGroup)
	register(m, 0, 9, largeRequest, (*conn).offsetCommit)
	register(m, 0, 9, groupListRequest, (*conn).offsetFetch)
	register(m, 0, 0, largeRequest, (*conn).offsetDelete)
	register(m, 0, 5, groupListRequest, (*conn).describeGroups)
	register(m, 0, 5, smallRequest, (*conn).listGroups)
	register(m, 0, 2, groupListRequest, (*conn).deleteGroups)
	register(m, 0, 1, largeRequest, (*conn).consumerGroupHeartbeat)
	register(m, 0, 1, groupListRequest, (*conn).consumerGroupDescribe)
}

// mayUseGroups reports whether the user has one of the actions on some topic of the namespace. A grant
// that is limited to some keys cannot fetch, and so does not count.
func (u *user) mayUseGroups(actions ...token.Action) bool {
	whole := token.Claims{Grants: slices.DeleteFunc(slices.Clone(u.claims().Grants), func(g token.Grant) bool { return len(g.Keys) > 0 })}
	return slices.ContainsFunc(actions, func(a token.Action) bool { return whole.AllowsSome(a, u.tenant, u.namespace) })
}

// mayUseOffsets reports whether the user may read and change a group's offsets in a topic.
func (u *user) mayUseOffsets(topicName string) bool {
	name, claims := u.fullName(topicName), u.claimsFor(topicName)
	return claims.AllowsKey(token.Subscribe, name, nil) || claims.Allows(token.Manage, name)
}

// groupName checks a group's name, and that the user has one of the actions.
func (u *user) groupName(id string, actions ...token.Action) (groupstore.Name, *errcode.Error) {
	n := groupstore.Name{Tenant: u.tenant, Namespace: u.namespace, Group: id}
	switch {
	case !u.mayUseGroups(actions...):
		return n, errcode.New(errcode.GroupAuthorizationFailed, "the API key does not grant subscribe on any topic in %s/%s", u.tenant, u.namespace)
	case !group.ValidName(id):
		return n, errcode.New(errcode.InvalidGroupID, "a group's name must be 1 to %d bytes of UTF-8", group.MaxName)
	}
	return n, nil
}

// coordinator returns a group's coordinator if it runs here and the user has one of the actions.
func (c *conn) coordinator(ctx context.Context, id string, actions ...token.Action) (*coordinator.Shard, groupstore.Name, int16) {
	n, refusal := c.user.groupName(id, actions...)
	if refusal != nil {
		return nil, n, refusal.Code
	}
	shard, code := c.srv.groups.coordinator(ctx, n.Shard())
	return shard, n, code
}

func (c *conn) findCoordinator(ctx context.Context, r *kmsg.FindCoordinatorRequest) kmsg.Response {
	out := kmsg.NewPtrFindCoordinatorResponse()
	keys := distinct(r.CoordinatorKeys)
	if r.Version < 4 {
		keys = []string{r.CoordinatorKey}
	}
	var unavailable *errcode.Error
	if r.CoordinatorType == coordinatorOfGroup && c.user.mayUseGroups(token.Subscribe, token.Manage) {
		// Only a user who may have groups causes their cache to be created.
		if err := c.srv.groups.create(ctx); err != nil {
			unavailable = errcode.New(errcode.CoordinatorNotAvailable, "the first consumer group needs a reachable control plane of this release")
		}
	}
	if r.CoordinatorType == coordinatorOfTransaction && c.user.mayUseTransactions(token.Manage) {
		// The client may only want to describe an id. Enabling transactions would rule out a downgrade.
		unavailable = c.srv.transactions.createCache(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, electionWait)
	defer cancel()
	for _, key := range keys {
		var broker brokerEntry
		n, refusal := c.user.coordinatedName(r.CoordinatorType, key)
		switch {
		case refusal != nil:
		case unavailable != nil:
			refusal = unavailable
		default:
			broker, refusal = c.srv.locateGroup(ctx, n)
		}
		found := kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: broker.id, Host: broker.host, Port: broker.port}
		found.ErrorCode, found.ErrorMessage = refusal.Fields()
		if refusal != nil {
			found.NodeID, found.Port = -1, -1
		}
		out.Coordinators = append(out.Coordinators, found)
		out.ErrorCode, out.ErrorMessage = found.ErrorCode, found.ErrorMessage // before version 4
		out.NodeID, out.Host, out.Port = found.NodeID, found.Host, found.Port
	}
	return out
}

// coordinatedName checks a key of FindCoordinator. Transactional ids are placed like groups.
func (u *user) coordinatedName(coordinatorType int8, key string) (groupstore.Name, *errcode.Error) {
	switch coordinatorType {
	case coordinatorOfGroup:
		return u.groupName(key, token.Subscribe, token.Manage)
	case coordinatorOfTransaction:
		return u.transactionalName(key, token.Manage)
	}
	return groupstore.Name{}, errcode.New(errcode.InvalidRequest, "Margay does not support share groups")
}

// locateGroup returns the leader of a group's shard. If that is missing or seems to be down, it waits
// for another until ctx ends.
func (s *Server) locateGroup(ctx context.Context, n groupstore.Name) (brokerEntry, *errcode.Error) {
	leader := ""
	s.awaitRoutes(ctx, func() bool {
		if l := s.groups.cache(); l != nil {
			leader = l.Shards[n.Shard()].Leader
		}
		return leader != "" && !slices.Contains(s.catalog.down(), leader)
	})
	if broker, ok := s.catalog.broker(leader); ok {
		return broker, nil
	}
	if leader == "" {
		return brokerEntry{}, errcode.New(errcode.CoordinatorNotAvailable, "the group's shard has no leader")
	}
	return brokerEntry{}, errcode.New(errcode.CoordinatorNotAvailable, "broker %s leads the group's shard, but has no Kafka listener", leader)
}
