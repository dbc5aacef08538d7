// SPDX-License-Identifier: Apache-2.0

package groupapi

import (
	"bytes"
	"context"
	"crypto/rand"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/wire/token"
)

// JoinGroup waits until the client is a member of the next generation.
func (h *Handler) JoinGroup(ctx context.Context, r *kmsg.JoinGroupRequest) kmsg.Response {
	out := kmsg.NewPtrJoinGroupResponse()
	shard, name, code := h.Coordinator(ctx, r.Group, token.Subscribe)
	out.ErrorCode, out.MemberID = code, r.MemberID
	if code != errcode.None {
		return out
	}
	m := group.Member{
		ID: r.MemberID, InstanceID: protocol.OrEmpty(r.InstanceID), ClientID: h.User.ClientID, Host: h.User.Host,
		SessionTimeout:   time.Duration(r.SessionTimeoutMillis) * time.Millisecond,
		RebalanceTimeout: time.Duration(r.RebalanceTimeoutMillis) * time.Millisecond,
	}
	if r.RebalanceTimeoutMillis < 0 { // version 0 has none
		m.RebalanceTimeout = m.SessionTimeout
	}
	for _, p := range r.Protocols[:min(len(r.Protocols), group.MaxProtocols+1)] {
		m.Protocols = append(m.Protocols, group.Protocol{Name: p.Name, Metadata: bytes.Clone(p.Metadata)})
	}
	prefix := m.ClientID
	if m.InstanceID != "" { // franz-go recognizes a static leader by this
		prefix = m.InstanceID
	}
	request := group.JoinRequest{
		Member: m, ProtocolType: r.ProtocolType, NewID: prefix + "-" + rand.Text(),
		Confirm: r.Version >= 4, CanSkip: r.Version >= 9, InitialDelay: h.InitialRebalanceDelay,
	}
	// A rebalance can last for minutes. Meanwhile the member counts towards its tenant's limit instead.
	*r = kmsg.JoinGroupRequest{Version: r.Version}
	h.Budget.ReleaseCurrent()
	result := shard.Join(ctx, name, request)
	out.ErrorCode, out.Generation, out.MemberID, out.LeaderID = result.Code, result.Generation, result.MemberID, result.Leader
	out.ProtocolType, out.Protocol = protocol.OrNull(result.ProtocolType), protocol.OrNull(result.Protocol)
	out.SkipAssignment = result.SkipAssignment
	for _, m := range result.Members {
		out.Members = append(out.Members, kmsg.JoinGroupResponseMember{MemberID: m.ID, InstanceID: protocol.OrNull(m.InstanceID), ProtocolMetadata: m.Metadata(result.Protocol)})
	}
	return out
}

// SyncGroup waits for the member's assignment. The leader's request holds all of them.
func (h *Handler) SyncGroup(ctx context.Context, r *kmsg.SyncGroupRequest) kmsg.Response {
	out := kmsg.NewPtrSyncGroupResponse()
	shard, name, code := h.Coordinator(ctx, r.Group, token.Subscribe)
	out.ErrorCode = code
	if code != errcode.None {
		return out
	}
	request := group.SyncRequest{
		ID: r.MemberID, InstanceID: protocol.OrEmpty(r.InstanceID), Generation: r.Generation,
		ProtocolType: protocol.OrEmpty(r.ProtocolType), Protocol: protocol.OrEmpty(r.Protocol), Assignments: map[string][]byte{},
	}
	for _, a := range r.GroupAssignment {
		request.Assignments[a.MemberID] = a.MemberAssignment
	}
	if h.Budget.CurrentBorrows() { // only a leader's request is large, and that waits for no other member
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, protocol.RequestTimeout)
		defer cancel()
	}
	result := shard.Sync(ctx, name, request)
	out.ErrorCode, out.MemberAssignment = result.Code, result.Assignment
	out.ProtocolType, out.Protocol = protocol.OrNull(result.ProtocolType), protocol.OrNull(result.Protocol)
	return out
}

// Heartbeat renews a classic member's session.
func (h *Handler) Heartbeat(ctx context.Context, r *kmsg.HeartbeatRequest) kmsg.Response {
	out := kmsg.NewPtrHeartbeatResponse()
	shard, name, code := h.Coordinator(ctx, r.Group, token.Subscribe)
	out.ErrorCode = code
	if code == errcode.None {
		out.ErrorCode = shard.Heartbeat(ctx, name, group.Identity{ID: r.MemberID, InstanceID: protocol.OrEmpty(r.InstanceID), Generation: r.Generation})
	}
	return out
}

// LeaveGroup removes classic members.
func (h *Handler) LeaveGroup(ctx context.Context, r *kmsg.LeaveGroupRequest) kmsg.Response {
	out := kmsg.NewPtrLeaveGroupResponse()
	shard, name, code := h.Coordinator(ctx, r.Group, token.Subscribe, token.Manage)
	out.ErrorCode = code
	if code != errcode.None {
		return out
	}
	if r.Version < 3 {
		r.Members = []kmsg.LeaveGroupRequestMember{{MemberID: r.MemberID}}
	}
	var members []group.Identity
	for _, m := range r.Members {
		members = append(members, group.Identity{ID: m.MemberID, InstanceID: protocol.OrEmpty(m.InstanceID)})
	}
	var codes []int16
	codes, out.ErrorCode = shard.Leave(ctx, name, members)
	for i, code := range codes {
		out.Members = append(out.Members, kmsg.LeaveGroupResponseMember{MemberID: r.Members[i].MemberID, InstanceID: r.Members[i].InstanceID, ErrorCode: code})
		if r.Version < 3 {
			out.ErrorCode = code
		}
	}
	return out
}
