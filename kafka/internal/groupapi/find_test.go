// SPDX-License-Identifier: Apache-2.0

package groupapi

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/internal/brokerapi"
	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/groupshards"
	"margay.dev/kafka/internal/txnservice"
	"margay.dev/kafka/internal/user"
	"margay.dev/router"
	"margay.dev/wire/code"
	"margay.dev/wire/token"
)

// newCluster is a broker whose cluster has never had a group or a transaction. Its control plane is down.
type newCluster struct {
	catalog.Source
	txnservice.Broker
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
		known, quiet := catalog.New(brokerapi.Node{ID: "b1", KafkaAddress: "b1:9092"}, cluster), func(string, ...any) {}
		groups := groupshards.New(groupshards.Config{Catalog: known, Report: quiet, CreateCache: cluster.CreateCache})
		service := txnservice.New(txnservice.Config{Catalog: known, Groups: groups, Broker: cluster})
		c := &Handler{User: user.New(known), Catalog: known, Groups: groups, Transactions: service}
		c.User.Tenant, c.User.Namespace = "acme", "prod"
		c.User.SetClaims(&token.Claims{Tenant: "acme", Grants: []token.Grant{{Actions: []token.Action{token.Any}, Resource: "*"}}})

		find := &kmsg.FindCoordinatorRequest{CoordinatorType: coordinatorOfTransaction, CoordinatorKey: "id"}
		found := c.FindCoordinator(t.Context(), find).(*kmsg.FindCoordinatorResponse)
		if found.ErrorCode != errcode.CoordinatorNotAvailable || cluster.enables != 0 {
			t.Errorf("FindCoordinator got code %d, and asked to enable transactions %d times", found.ErrorCode, cluster.enables)
		}
		if refusal := service.Enable(t.Context()); refusal == nil || cluster.enables != 1 {
			t.Errorf("a producer got %v after %d attempts to enable transactions", refusal, cluster.enables)
		}
	})
}
