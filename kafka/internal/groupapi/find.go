// SPDX-License-Identifier: Apache-2.0

package groupapi

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/groupshards"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/user"
	"margay.dev/wire/token"
)

// Values of FindCoordinatorRequest.CoordinatorType.
const (
	coordinatorOfGroup       = 0
	coordinatorOfTransaction = 1
)

// FindCoordinator locates groups or transactional ids. Its first use creates their cache.
func (h *Handler) FindCoordinator(ctx context.Context, r *kmsg.FindCoordinatorRequest) kmsg.Response {
	out := kmsg.NewPtrFindCoordinatorResponse()
	keys := protocol.Distinct(r.CoordinatorKeys)
	if r.Version < 4 {
		keys = []string{r.CoordinatorKey}
	}
	var unavailable *errcode.Error
	if r.CoordinatorType == coordinatorOfGroup && h.User.MayUseGroups(token.Subscribe, token.Consume, token.Manage) {
		// Only a user who may have groups causes their cache to be created.
		if err := h.Groups.Create(ctx); err != nil {
			unavailable = errcode.New(errcode.CoordinatorNotAvailable, "the first consumer group needs a reachable control plane").OrReadOnly(err)
		}
	}
	if r.CoordinatorType == coordinatorOfTransaction && h.User.MayUseTransactions(token.Manage) {
		// The client may only want to describe an id. Enabling transactions would rule out a downgrade.
		unavailable = h.Transactions.CreateCache(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, groupshards.ElectionWait)
	defer cancel()
	for _, key := range keys {
		var broker catalog.Broker
		n, refusal := coordinatedName(h.User, r.CoordinatorType, key)
		switch {
		case refusal != nil:
		case unavailable != nil:
			refusal = unavailable
		default:
			broker, refusal = h.Groups.Locate(ctx, n)
		}
		found := kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: broker.ID, Host: broker.Host, Port: broker.Port}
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
func coordinatedName(u *user.User, coordinatorType int8, key string) (groupstore.Name, *errcode.Error) {
	switch coordinatorType {
	case coordinatorOfGroup:
		return u.GroupName(key, token.Subscribe, token.Consume, token.Manage)
	case coordinatorOfTransaction:
		return u.TransactionalName(key, token.Manage)
	}
	return groupstore.Name{}, errcode.New(errcode.InvalidRequest, "only groups and transactions have coordinators: the state of a share group is in its partitions")
}
