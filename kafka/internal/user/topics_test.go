// SPDX-License-Identifier: Apache-2.0

package user

import (
	"testing"

	"margay.dev/internal/brokerapi"
	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/router"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

type routes struct {
	catalog.Source
	table *router.Table
}

func (r routes) Routes() *router.Table { return r.table }

func TestLookupRevealsNoTopicWithoutAGrant(t *testing.T) {
	var logs []*router.Log
	for i, name := range []string{"acme/prod/orders", "acme/prod/secret", "acme/test/orders"} {
		info := &control.Log{ID: batch.LogID{byte(i + 1)}, Name: name[len("acme/prod/"):]}
		logs = append(logs, &router.Log{ID: router.LogID(info.ID), Name: name, Info: info})
	}
	table := router.NewTable("b1")
	table.Swap(router.New(1, "b1", logs))
	u := New(catalog.New(brokerapi.Node{ID: "b1", KafkaAddress: "b1:9092"}, routes{table: table}))
	u.Tenant, u.Namespace = "acme", "prod"
	u.SetClaims(&token.Claims{Tenant: "acme", Grants: []token.Grant{{Actions: []token.Action{token.Subscribe}, Resource: "acme/prod/o*"}}})

	for name, want := range map[string]int16{
		"orders": errcode.None, "other": errcode.UnknownTopicOrPartition, "no name": errcode.InvalidTopic,
		"secret": errcode.TopicAuthorizationFailed, "missing": errcode.TopicAuthorizationFailed,
	} {
		_, refusal := u.Topic(name, token.Subscribe)
		if got, _ := refusal.Fields(); got != want {
			t.Errorf("%s: got code %d, want %d", name, got, want)
		}
	}
	if _, refusal := u.TopicByID([16]byte{3}, token.Subscribe); refusal == nil || refusal.Code != errcode.UnknownTopicID {
		t.Errorf("a topic of another namespace: got %v", refusal)
	}
	if all := u.Topics(); len(all) != 1 || all[0].TopicName != "orders" {
		t.Errorf("the user sees %v", all)
	}
}
