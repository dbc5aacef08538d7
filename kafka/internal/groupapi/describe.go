// SPDX-License-Identifier: Apache-2.0

package groupapi

import (
	"cmp"
	"context"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/internal/audit"
	"margay.dev/kafka/internal/consumergroup"
	"margay.dev/kafka/internal/coordinator"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// stateDead is how Kafka describes a group that does not exist.
const stateDead = "Dead"

// DescribeGroups describes groups of either protocol in the terms of the classic one. It omits the members of
// a group that reads a topic which the user may not.
func (h *Handler) DescribeGroups(ctx context.Context, r *kmsg.DescribeGroupsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, protocol.RequestTimeout)
	defer cancel()
	out := kmsg.NewPtrDescribeGroupsResponse()
	out.Groups = protocol.ForEachGroup(protocol.Distinct(r.Groups), func(id string) kmsg.DescribeGroupsResponseGroup {
		g := h.describeGroup(ctx, id)
		if r.IncludeAuthorizedOperations && g.ErrorCode == errcode.None {
			g.AuthorizedOperations = h.User.GroupOperations()
		}
		return g
	})
	return out
}

func (h *Handler) describeGroup(ctx context.Context, id string) kmsg.DescribeGroupsResponseGroup {
	var d coordinator.Description
	shard, name, code := h.Coordinator(ctx, id, token.Subscribe, token.Manage)
	if code == errcode.None {
		d, code = shard.Describe(ctx, name)
	}
	g := kmsg.NewDescribeGroupsResponseGroup()
	g.Group, g.ErrorCode, g.ProtocolType = id, code, d.ProtocolType
	if code == errcode.None {
		g.State = cmp.Or(d.State, stateDead)
	}
	if d.OfConsumers && g.State == consumergroup.Reconciling {
		g.State = group.Completing
	}
	if !h.User.MaySeeMembers(subscribedTopics(&d.Membership), token.Subscribe, token.Manage) {
		return g
	}
	if d.OfConsumers {
		describeAsClassic(&g, d.Membership)
		return g
	}
	for _, m := range d.Members {
		member := kmsg.DescribeGroupsResponseGroupMember{MemberID: m.ID, InstanceID: protocol.OrNull(m.InstanceID), ClientID: m.ClientID, ClientHost: "/" + m.Host}
		if d.State == group.Stable {
			g.Protocol, member.ProtocolMetadata, member.MemberAssignment = d.Protocol, m.Metadata(d.Protocol), m.Assignment
		}
		g.Members = append(g.Members, member)
	}
	return g
}

// subscribedTopics returns the topics that a group's members read. It returns none for a group such as Kafka
// Connect's, whose members are no consumers.
func subscribedTopics(stored *group.Membership) (all []string) {
	for i := range stored.Consumers {
		all = append(all, stored.Consumers[i].Subscribed()...)
	}
	if stored.ProtocolType != "consumer" {
		return all
	}
	for _, m := range stored.Members {
		for _, p := range m.Protocols { // during a rebalance, the group may not have chosen one
			topics, _ := m.Subscribed(p.Name) // a malformed subscription reads nothing more
			all = append(all, topics...)
		}
	}
	return all
}

// ListGroups lists the groups that this broker coordinates. Clients ask every broker.
func (h *Handler) ListGroups(ctx context.Context, r *kmsg.ListGroupsRequest) kmsg.Response {
	out := kmsg.NewPtrListGroupsResponse()
	seesConsumers, seesShares := h.User.MayUseGroups(token.Subscribe, token.Manage), h.User.MayUseGroups(token.Consume, token.Manage)
	if !seesConsumers && !seesShares {
		return out
	}
	states, types := newFilter(r.StatesFilter), newFilter(r.TypesFilter)
	for i := range uint32(control.KafkaGroupsShards) {
		var all []groupstore.Listed
		shard, code := h.Groups.Coordinator(ctx, i)
		if code == errcode.None {
			all, code = shard.List(ctx, h.User.Tenant, h.User.Namespace)
		}
		if code != errcode.None && code != errcode.NotCoordinator {
			out.ErrorCode, out.Groups = code, nil
			break
		}
		for _, g := range all {
			if (g.Summary.Share && !seesShares) || (!g.Summary.Share && !seesConsumers) {
				continue
			}
			listed := kmsg.ListGroupsResponseGroup{
				Group: g.Name.Group, ProtocolType: g.Summary.ProtocolType, GroupState: g.Summary.State, GroupType: protocol.ProtocolOf(g.Summary),
			}
			if states.accepts(listed.GroupState) && types.accepts(listed.GroupType) {
				out.Groups = append(out.Groups, listed)
			}
		}
	}
	return out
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

// DeleteGroups deletes groups without members, with their offsets or queue groups.
func (h *Handler) DeleteGroups(ctx context.Context, r *kmsg.DeleteGroupsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, protocol.RequestTimeout)
	defer cancel()
	out := kmsg.NewPtrDeleteGroupsResponse()
	deletions := protocol.ForEachGroup(protocol.Distinct(r.Groups), func(id string) deletion { return h.deleteGroup(ctx, id) })
	for _, d := range deletions {
		out.Groups = append(out.Groups, d.result)
	}
	h.deleteShareGroups(ctx, out.Groups)
	for i, d := range deletions {
		d.finish(resultOf(out.Groups[i].ErrorCode))
	}
	return out
}

// deletion is one group of a DeleteGroups. Its audit entry stays open, because it may be a share group.
type deletion struct {
	result kmsg.DeleteGroupsResponseGroup
	finish audit.Finish
}

func (h *Handler) deleteGroup(ctx context.Context, id string) deletion {
	d := deletion{result: kmsg.DeleteGroupsResponseGroup{Group: id}, finish: func(error) {}}
	shard, name, code := h.Coordinator(ctx, id, token.Manage, token.Consume)
	if code == errcode.None {
		d.finish = h.record(audit.DeleteKafkaGroup, id, "")
	}
	if _, refusal := h.User.GroupName(id, token.Manage); refusal != nil { // consume covers only share groups
		code = refusal.Code
	}
	if code == errcode.None {
		code = shard.Delete(ctx, name, h.User.MayDeleteOffsets)
	}
	d.result.ErrorCode = code
	return d
}

// deleteShareGroups tries again those of the groups that may be share groups, and replaces their results.
func (h *Handler) deleteShareGroups(ctx context.Context, results []kmsg.DeleteGroupsResponseGroup) {
	onlyShares := !h.User.MayUseGroups(token.Manage) && h.User.MayUseGroups(token.Consume)
	var ids []string
	var indexes []int
	for i, r := range results {
		if onlyShares || r.ErrorCode == errcode.InconsistentGroupProtocol {
			ids, indexes = append(ids, r.Group), append(indexes, i)
		}
	}
	for i, code := range h.DeleteShareGroups(ctx, ids) {
		if onlyShares && code == errcode.GroupIDNotFound && h.User.MayUseGroups(token.Subscribe) {
			continue // it may be a consumer group that the user can see, so the refusal stands
		}
		results[indexes[i]].ErrorCode = code
	}
}
