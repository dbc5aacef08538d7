// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
)

// Values of FindCoordinatorRequest.CoordinatorType.
const (
	coordinatorOfGroup       = 0
	coordinatorOfTransaction = 1
)

func (*conn) findCoordinator(_ context.Context, r *kmsg.FindCoordinatorRequest) kmsg.Response {
	out := kmsg.NewPtrFindCoordinatorResponse()
	keys := r.CoordinatorKeys
	if r.Version < 4 {
		keys = []string{r.CoordinatorKey}
	}
	for _, key := range keys {
		var refusal *errcode.Error
		switch r.CoordinatorType {
		case coordinatorOfGroup:
			// Clients do not retry this code.
			refusal = errcode.New(errcode.GroupAuthorizationFailed, "Margay does not support Kafka consumer groups: assign partitions directly")
		case coordinatorOfTransaction:
			refusal = errTransactions()
		default:
			refusal = errcode.New(errcode.InvalidRequest, "Margay does not support share groups")
		}
		found := kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: -1, Port: -1}
		found.ErrorCode, found.ErrorMessage = refusal.Fields()
		out.Coordinators = append(out.Coordinators, found)
		out.ErrorCode, out.ErrorMessage = found.ErrorCode, found.ErrorMessage // before version 4
		out.NodeID, out.Host, out.Port = found.NodeID, found.Host, found.Port
	}
	return out
}
