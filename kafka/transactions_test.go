// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/semaphore"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/router"
	"margay.dev/wire/code"
	"margay.dev/wire/token"
)

// newCluster is a broker whose cluster has never had a group or a transaction. Its control plane is down.
type newCluster struct {
	Broker
	TransactionBroker
	Groups
	routes  *router.Table
	enables int
}

func (c *newCluster) Routes() *router.Table { return c.routes }

func (c *newCluster) CreateCache(context.Context) error {
	return code.New(code.Unavailable, "the control plane is down")
}

func (c *newCluster) EnableTransactions(context.Context) error {
	c.enables++
	return code.New(code.Unavailable, "the control plane is down")
}

func TestOnlyAProducerEnablesTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := &newCluster{routes: router.NewTable("b1")}
		s := &Server{cfg: Config{Broker: cluster, Groups: cluster}, log: slog.New(slog.DiscardHandler)}
		s.groups, s.transactions = newGroupShards(s), newTransactions(s)
		c := &conn{srv: s, user: &user{tenant: "acme", namespace: "prod"}}
		c.user.current.Store(&token.Claims{Tenant: "acme", Grants: []token.Grant{{Actions: []token.Action{token.Any}, Resource: "*"}}})

		find := &kmsg.FindCoordinatorRequest{CoordinatorType: coordinatorOfTransaction, CoordinatorKey: "id"}
		found := c.findCoordinator(t.Context(), find).(*kmsg.FindCoordinatorResponse)
		if found.ErrorCode != errcode.CoordinatorNotAvailable || cluster.enables != 0 {
			t.Errorf("FindCoordinator got code %d, and asked to enable transactions %d times", found.ErrorCode, cluster.enables)
		}
		if refusal := s.transactions.enable(t.Context()); refusal == nil || cluster.enables != 1 {
			t.Errorf("a producer got %v after %d attempts to enable transactions", refusal, cluster.enables)
		}
	})
}

func TestTenantCannotFillTheConnectionToABroker(t *testing.T) {
	var links brokerLinks
	busy := linkShare{"b1", "acme"}
	for range maxTenantCalls {
		if err := links.beginCall(busy); err != nil {
			t.Fatal(err)
		}
	}
	if links.beginCall(busy) == nil {
		t.Error("a tenant has exceeded its share")
	}
	links.endCall(busy)
	for _, share := range []linkShare{{"b1", "other"}, {"b2", "acme"}, busy} {
		if err := links.beginCall(share); err != nil {
			t.Errorf("%v: %v", share, err)
		}
	}
}

func TestListOfTransactionsIsBoundedAndCharged(t *testing.T) {
	for name, c := range map[string]struct {
		ids    int
		budget int64
		want   int16
	}{
		"short, without budget": {100, 0, errcode.None},
		"long":                  {100_000, 64 << 20, errcode.None},
		"long, without budget":  {100_000, 1 << 20, errcode.CoordinatorLoadInProgress},
		"too long":              {800_000, 256 << 20, errcode.PolicyViolation},
	} {
		list := transactionList{budget: &budget{shared: semaphore.NewWeighted(c.budget)}, charge: &charge{}}
		for range c.ids {
			list.add(kmsg.ListTransactionsResponseTransactionState{TransactionalID: "billing"})
		}
		if got, _ := list.refusal.Fields(); got != c.want || (len(list.states) == c.ids) != (got == errcode.None) {
			t.Errorf("%s: got %d ids and code %d, want code %d", name, len(list.states), got, c.want)
		}
		list.budget.release(list.charge)
		if !list.budget.shared.TryAcquire(c.budget) {
			t.Errorf("%s: memory is still charged", name)
		}
	}
}
