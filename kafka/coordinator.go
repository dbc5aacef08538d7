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

func (c *conn) findCoordinator(ctx context.Context, r *kmsg.FindCoordinatorRequest) kmsg.Response {
	out := kmsg.NewPtrFindCoordinatorResponse()
	keys := r.CoordinatorKeys
	if r.Version < 4 {
		keys = []string{r.CoordinatorKey}
	}
	for _, key := range keys {
		var b brokerEntry
		var refusal *errcode.Error
		switch r.CoordinatorType {
		case coordinatorOfGroup:
			b, refusal = c.groupCoordinator(ctx, key)
		case coordinatorOfTransaction:
			refusal = errTransactions()
		default:
			refusal = errcode.New(errcode.InvalidRequest, "Margay does not support share groups")
		}
		found := kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: b.id, Host: b.host, Port: b.port}
		if found.ErrorCode, found.ErrorMessage = refusal.Fields(); refusal != nil {
			found.NodeID, found.Port = -1, -1
		}
		out.Coordinators = append(out.Coordinators, found)
		out.ErrorCode, out.ErrorMessage = found.ErrorCode, found.ErrorMessage // before version 4
		out.NodeID, out.Host, out.Port = found.NodeID, found.Host, found.Port
	}
	return out
}

// groupCoordinator refuses every group, with a code that clients do not retry.
func (*conn) groupCoordinator(context.Context, string) (brokerEntry, *errcode.Error) {
	return brokerEntry{}, errcode.New(errcode.GroupAuthorizationFailed, "Margay does not support Kafka consumer groups: assign partitions directly")
}
