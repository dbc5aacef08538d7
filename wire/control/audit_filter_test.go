// SPDX-License-Identifier: Apache-2.0

package control

import "testing"

func TestAuditFilterFindsLogsOfKafkaOffsets(t *testing.T) {
	const group = "/v1/tenants/acme/namespaces/prod/kafka-groups/billing"
	for _, test := range []struct {
		resource, detail, log string
		want                  bool
	}{
		{group + "/reset", "to=earliest log=orders", "orders", true},
		{group + "/reset", "to=earliest log=orders", "acme/prod/orders", true},
		{group + "/reset", "to=earliest log=orders", "test/orders", false},
		{group + "/reset", "to=earliest log=orders", "billing", false},
		{group + "/reset", "to=earliest log=" + StoredName("Orders"), "Orders", true},
		{group + "/reset", "to=latest offsets=orders:0@12,Refunds:1@9", "orders", true},
		{group + "/reset", "to=latest offsets=orders:0@12,Refunds:1@9", "Refunds", true},
		{group + "/reset", "to=latest offsets=orders:0@12,Refunds:1@9", "latest", false},
		{group + "/reset", "to=latest offsets=orders:0@12,pay", "pay", false}, // truncated
		{group, "partitions=orders:0+1,payments:3", "payments", true},
		{group, "", "orders", false},
		{"/v1/tenants/acme/namespaces/prod/logs/jobs", "log=orders", "orders", false},
	} {
		filter := AuditFilter{Log: test.log}
		if got := filter.Matches(&AuditEntry{ID: 1, Resource: test.resource, Detail: test.detail}); got != test.want {
			t.Errorf("log %q, entry %s %q: got %v, want %v", test.log, test.resource, test.detail, got, test.want)
		}
	}
}
