// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func TestTrimIsAuditedAfterAnOutageOfPostgres(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, cluster.Config{Brokers: 1, ControlPlanes: 2, Store: local.Postgres})
	c.Create(control.PresetStream, control.LogSpec{Name: "orders"})
	spec := control.APIKeySpec{Name: "ann", Grants: []token.Grant{{Actions: []token.Action{token.Any}, Resource: "default/default/*"}}}
	key, err := c.Control().Tenancy().Keys("default").Create(within(t), spec)
	if err != nil {
		t.Fatal(err)
	}
	asAnn := c.Context()
	asAnn.APIKey = key.Secret
	ann := c.Connect(client.WithContext(asAnn))
	publish(t, ann.Publisher("orders"), "k", "v")

	c.Kill(local.Postgres, "cp2") // an instance that stays down must hold nothing back
	if _, err := ann.Trim(within(t), "orders", client.TrimBeforeOffset(0, 1)); err != nil {
		t.Fatalf("trim without Postgres: %v", err)
	}
	c.Kill("b1")
	c.Start(local.Postgres, "b1")

	var found []control.AuditEntry
	await.Poll{Every: 50 * time.Millisecond}.True(t, "the trim's entry", func() bool {
		found = nil
		for e, err := range c.Control().Tenancy().FindAudit(within(t), "", control.AuditFilter{Action: "trim-records", Log: "orders"}) {
			if err != nil {
				return false
			}
			found = append(found, e)
		}
		return len(found) > 0
	})
	if e := found[0]; len(found) != 1 || e.Actor != "default/ann" || e.Node != "b1" || e.Detail != "shards=0 before=1" {
		t.Errorf("the entries are %+v", found)
	}
}
