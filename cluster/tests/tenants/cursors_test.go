// SPDX-License-Identifier: Apache-2.0

package tenants

import (
	"testing"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
)

func TestSubscriberDeletesOnlyItsOwnCursor(t *testing.T) {
	scenario.Run(t, testSubscriberDeletesOnlyItsOwnCursor)
}

func testSubscriberDeletesOnlyItsOwnCursor(t *testing.T) {
	s, ctx := startSite(t), await.Within(t)
	c := s.logs(1)
	for _, name := range []string{"billing", "reports", "native", "rest"} {
		sub, err := c.Subscribe(ctx, "orders", client.Durable(name))
		s.must(err)
		sub.Close()
	}
	native, rest := s.connect(s.key("native", "subscribe:prod/orders")), s.rest(s.key("rest", "subscribe:prod/orders"))
	s.refused(code.PermissionDenied, func() error { return native.DeleteCursor(ctx, "orders", "billing") })
	s.refused(code.PermissionDenied, func() error { return rest.DeleteCursor(ctx, "orders", "reports") })
	s.until(code.NotFound, func() error { return native.DeleteCursor(ctx, "orders", "native") })
	s.until(code.NotFound, func() error { return rest.DeleteCursor(ctx, "orders", "rest") })
}
