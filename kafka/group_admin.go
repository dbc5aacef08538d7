// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/coordinator"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

const (
	// stateDead is how Kafka describes a group that does not exist.
	stateDead = "Dead"
	// groupWorkers is how many groups of one request are served at once.
	groupWorkers = 64
)

// distinct removes repeats and keeps the order. A short request could otherwise ask for a large
// result many times.
func distinct[T comparable](all []T) []T {
	seen := map[T]bool{}
	return slices.DeleteFunc(all, func(v T) bool {
		repeated := seen[v]
		seen[v] = true
		return repeated
	})
}

// forEachGroup serves the groups of a request concurrently, and returns the results in order. Loading
// a group takes a flushed write, and concurrent writes share a flush.
func forEachGroup[G, R any](groups []G, serve func(G) R) []R {
	results := make([]R, len(groups))
	var next atomic.Int64
	var workers sync.WaitGroup
	for range min(len(groups), groupWorkers) {
		workers.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(groups)); i = next.Add(1) - 1 {
				results[i] = serve(groups[i])
			}
		})
	}
	workers.Wait()
	return results
}

// groupOperations returns the ACL operations that the user has on every group, as a bit set. The user
// must be allowed to describe groups.
func (u *user) groupOperations() int32 {
	operations := operationBits(kmsg.ACLOperationDescribe, kmsg.ACLOperationDelete)
	if u.mayUseGroups(token.Subscribe) {
		operations |= operationBits(kmsg.ACLOperationRead)
	}
	return operations
}

func (c *conn) describeGroups(ctx context.Context, r *kmsg.DescribeGroupsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	out := kmsg.NewPtrDescribeGroupsResponse()
	out.Groups = forEachGroup(distinct(r.Groups), func(id string) kmsg.DescribeGroupsResponseGroup {
		g := c.describeGroup(ctx, id)
		if r.IncludeAuthorizedOperations && g.ErrorCode == errcode.None {
			g.AuthorizedOperations = c.user.groupOperations()
		}
		return g
	})
	return out
}

func (c *conn) describeGroup(ctx context.Context, id string) kmsg.DescribeGroupsResponseGroup {
	var d coordinator.Description
	shard, name, code := c.coordinator(ctx, id, token.Subscribe, token.Manage)
	if code == errcode.None {
		d, code = shard.Describe(ctx, name)
	}
	g := kmsg.NewDescribeGroupsResponseGroup()
	g.Group, g.ErrorCode, g.ProtocolType = id, code, d.ProtocolType
	if code == errcode.None {
		g.State = cmp.Or(d.State, stateDead)
	}
	if d.OfConsumers {
		describeAsClassic(&g, d.Membership)
		return g
	}
	for _, m := range d.Members {
		member := kmsg.DescribeGroupsResponseGroupMember{MemberID: m.ID, InstanceID: orNull(m.InstanceID), ClientID: m.ClientID, ClientHost: "/" + m.Host}
		if d.State == group.Stable {
			g.Protocol, member.ProtocolMetadata, member.MemberAssignment = d.Protocol, m.Metadata(d.Protocol), m.Assignment
		}
		g.Members = append(g.Members, member)
	}
	return g
}

// listGroups lists the groups that this broker coordinates. Clients ask every broker.
func (c *conn) listGroups(ctx context.Context, r *kmsg.ListGroupsRequest) kmsg.Response {
	out := kmsg.NewPtrListGroupsResponse()
	if !c.user.mayUseGroups(token.Subscribe, token.Manage) {
		return out
	}
	states, types := newFilter(r.StatesFilter), newFilter(r.TypesFilter)
	for i := range uint32(control.KafkaGroupsShards) {
		var all []groupstore.Listed
		shard, code := c.srv.groups.coordinator(ctx, i)
		if code == errcode.None {
			all, code = shard.List(ctx, c.user.tenant, c.user.namespace)
		}
		if code != errcode.None && code != errcode.NotCoordinator {
			out.ErrorCode, out.Groups = code, nil
			break
		}
		for _, g := range all {
			listed := kmsg.ListGroupsResponseGroup{
				Group: g.Name.Group, ProtocolType: g.Summary.ProtocolType, GroupState: g.Summary.State, GroupType: protocolOf(g.Summary),
			}
			if states.accepts(listed.GroupState) && types.accepts(listed.GroupType) {
				out.Groups = append(out.Groups, listed)
			}
		}
	}
	return out
}

// protocolOf returns a group's value of group.protocol.
func protocolOf(s groupstore.Summary) string {
	if s.Consumer {
		return control.KafkaProtocolConsumer
	}
	return control.KafkaProtocolClassic
}

// filter is a set of names whose case does not matter. If it is empty, it accepts all.
type filter map[string]bool

func newFilter(names []string) filter {
	f := filter{}
	for _, name := range names {
		f[strings.ToLower(strings.TrimSpace(name))] = true
	}
	return f
}

func (f filter) accepts(name string) bool { return len(f) == 0 || f[strings.ToLower(name)] }

func (c *conn) deleteGroups(ctx context.Context, r *kmsg.DeleteGroupsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	out := kmsg.NewPtrDeleteGroupsResponse()
	out.Groups = forEachGroup(distinct(r.Groups), func(id string) kmsg.DeleteGroupsResponseGroup {
		shard, name, code := c.coordinator(ctx, id, token.Subscribe, token.Manage)
		if code == errcode.None {
			code = shard.Delete(ctx, name, c.user.mayUseOffsets)
		}
		return kmsg.DeleteGroupsResponseGroup{Group: id, ErrorCode: code}
	})
	return out
}
