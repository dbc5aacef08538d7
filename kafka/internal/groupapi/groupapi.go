// SPDX-License-Identifier: Apache-2.0

// Package groupapi serves the requests of consumer groups. It checks grants, and converts between Kafka's
// messages and the calls of package coordinator, which holds the groups.
package groupapi

import (
	"context"
	"time"

	"margay.dev/internal/audit"
	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/coordinator"
	"margay.dev/kafka/internal/groupshards"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/memory"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/txnservice"
	"margay.dev/kafka/internal/user"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

// Handler serves one user. Only Audit may be nil.
type Handler struct {
	User         *user.User
	Budget       *memory.Budget
	Catalog      *catalog.Catalog
	Groups       *groupshards.Shards
	Transactions *txnservice.Service
	Report       protocol.Report
	// SessionTimeout is how long a member with group.protocol=consumer may go without a heartbeat.
	SessionTimeout time.Duration
	// InitialRebalanceDelay is the [group.JoinRequest.InitialDelay] of classic members.
	InitialRebalanceDelay time.Duration
	// DialBroker opens a native connection to another broker; see kafka.Groups.
	DialBroker func(ctx context.Context, address string) (session.Conn, error)
	// DeleteShareGroups deletes share groups, and returns a code for each.
	DeleteShareGroups func(ctx context.Context, ids []string) []int16
	Audit             audit.Recorder
}

// Coordinator returns a group's coordinator if it runs here and the user has one of the actions.
func (h *Handler) Coordinator(ctx context.Context, id string, actions ...token.Action) (*coordinator.Shard, groupstore.Name, int16) {
	n, refusal := h.User.GroupName(id, actions...)
	if refusal != nil {
		return nil, n, refusal.Code
	}
	shard, code := h.Groups.Coordinator(ctx, n.Shard())
	return shard, n, code
}
