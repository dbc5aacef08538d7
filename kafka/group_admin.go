// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/coordinator"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// stateDead is how Kafka describes a group that does not exist.
const stateDead = "Dead"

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

func (c *conn) describeGroups(ctx context.Context, r *kmsg.DescribeGroupsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	out := kmsg.NewPtrDescribeGroupsResponse()
	for _, id := range distinct(r.Groups) {
		var d coordinator.Description
		shard, name, code := c.coordinator(ctx, id, token.Subscribe, token.Manage)
		if code == errcode.None {
			d, code = shard.Describe(ctx, name)
		}
		g := kmsg.NewDescribeGroupsResponseGroup()
		if g.Group, g.ErrorCode, g.ProtocolType = id, code, d.ProtocolType; code == errcode.None {
			g.State = cmp.Or(d.State, stateDead)
		}
		for _, m := range d.Members {
			member := kmsg.DescribeGroupsResponseGroupMember{MemberID: m.ID, InstanceID: orNull(m.InstanceID), ClientID: m.ClientID, ClientHost: "/" + m.Host}
			if d.State == group.Stable {
				g.Protocol, member.ProtocolMetadata, member.MemberAssignment = d.Protocol, m.Metadata(d.Protocol), m.Assignment
			}
			g.Members = append(g.Members, member)
		}
		out.Groups = append(out.Groups, g)
	}
	return out
}

// listGroups lists the groups that this broker coordinates. Clients ask every broker.
func (c *conn) listGroups(ctx context.Context, r *kmsg.ListGroupsRequest) kmsg.Response {
	out := kmsg.NewPtrListGroupsResponse()
	if !c.user.mayUseGroups(token.Subscribe, token.Manage) {
		return out
	}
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
			if len(r.StatesFilter) == 0 || slices.ContainsFunc(r.StatesFilter, func(s string) bool { return strings.EqualFold(s, g.Summary.State) }) {
				out.Groups = append(out.Groups, kmsg.ListGroupsResponseGroup{Group: g.Name.Group, ProtocolType: g.Summary.ProtocolType, GroupState: g.Summary.State})
			}
		}
	}
	return out
}

func (c *conn) deleteGroups(ctx context.Context, r *kmsg.DeleteGroupsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	out := kmsg.NewPtrDeleteGroupsResponse()
	for _, id := range distinct(r.Groups) {
		shard, name, code := c.coordinator(ctx, id, token.Subscribe, token.Manage)
		if code == errcode.None {
			code = shard.Delete(ctx, name, c.user.mayUseOffsets)
		}
		out.Groups = append(out.Groups, kmsg.DeleteGroupsResponseGroup{Group: id, ErrorCode: code})
	}
	return out
}
