// SPDX-License-Identifier: Apache-2.0

package tenants

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestUsageFollowsGrants(t *testing.T) { scenario.Run(t, testUsageFollowsGrants) }

func testUsageFollowsGrants(t *testing.T) {
	s := startSite(t)
	c, ctx := s.logs(2), await.Within(t)
	s.must(errOf(c.Publisher("orders").Publish(ctx, value(100))))
	for _, key := range []string{"a", "b", "a"} {
		s.must(errOf(c.Cache("state").Put(ctx, key, make([]byte, 5000))))
	}
	sub, err := c.Subscribe(ctx, "orders", client.Durable("reports"), client.FromEarliest())
	s.must(err)
	defer sub.Close()
	s.must(c.Queue("orders").Group("workers").Ensure(ctx, client.GroupConfig{}))

	for i, tc := range []struct{ grant, logs, consumers string }{
		{"manage:prod/*", "state:2 orders jobs", "reports workers"},
		{"publish,write:prod/*", "jobs:hidden orders:hidden state:hidden", ""},
		{"subscribe:prod/orders", "orders", "reports"},
		{"subscribe:prod/orders:eu/#", "orders:hidden", ""},
		{"consume:prod/orders", "orders", "workers"},
		{"read:prod/state", "state:2", ""},
		{"*:other/*", "", ""},
	} {
		api := s.rest(s.key(fmt.Sprint("k", i), tc.grant))
		var logs, consumers []string
		for l, err := range api.LogUsage(ctx, admin.UsageQuery{Sort: "bytes", History: time.Hour}) {
			s.must(err)
			text := strings.TrimPrefix(l.Log, "acme/prod/")
			if (l.History == nil) != (l.Usage == nil) {
				t.Errorf("%s sees the usage %+v of %s, and the history %+v", tc.grant, l.Usage, l.Log, l.History)
			}
			if l.Usage == nil {
				text += ":hidden"
			} else if l.Usage.Keys != nil {
				text += fmt.Sprint(":", *l.Usage.Keys)
			}
			logs = append(logs, text)
		}
		page, err := api.Consumers(ctx, admin.UsageQuery{History: time.Hour}, "")
		s.must(err)
		for _, x := range page.Items {
			consumers = append(consumers, x.Name)
		}
		if strings.Join(logs, " ") != tc.logs || strings.Join(consumers, " ") != tc.consumers {
			t.Errorf("%s sees logs %q and consumers %q, want %q and %q", tc.grant, logs, consumers, tc.logs, tc.consumers)
		}
	}
}

func TestQuotaUsageCoversEveryLimit(t *testing.T) {
	scenario.Run(t, testQuotaUsageCoversEveryLimit)
}

func testQuotaUsageCoversEveryLimit(t *testing.T) {
	s := startSite(t)
	c, ctx := s.logs(1), await.Within(t)
	s.setQuota("", control.Quota{StoredBytes: 1 << 30})
	s.must(errOf(c.Publisher("orders").Publish(ctx, value(50_000))))
	s.must(errOf(c.Queue("jobs").Push(ctx, value(20_000))))

	tenant, err := s.admin.QuotaUsage(ctx, "acme")
	s.must(err)
	if u := tenant.Used; tenant.Limits.StoredBytes != 1<<30 || *u.StoredBytes/10_000 != 7 || *u.Logs != 3 || *u.Connections == 0 || u.BytesIn == nil {
		t.Errorf("the tenant has limits %+v, %d bytes, %d logs and %d connections", tenant.Limits, *u.StoredBytes, *u.Logs, *u.Connections)
	}
	log, err := s.admin.QuotaUsage(ctx, "acme/prod/orders")
	s.must(err)
	if u := log.Used; log.Limits != (control.Quota{}) || *u.StoredBytes/10_000 != 5 || u.Logs != nil || u.Connections != nil {
		t.Errorf("the log has %+v with %d bytes", log, *u.StoredBytes)
	}
	if _, err := s.admin.QuotaUsage(ctx, "acme/prod/absent"); !errors.Is(err, code.NotFound) {
		t.Errorf("usage of a missing log: %v", err)
	}
}
