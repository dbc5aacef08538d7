// SPDX-License-Identifier: Apache-2.0

package tenants

import (
	"errors"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestConsumerOfSomeKeysMakesOnlyItsOwnGroupTemporary(t *testing.T) {
	scenario.Run(t, testConsumerOfSomeKeysMakesOnlyItsOwnGroupTemporary)
}

func testConsumerOfSomeKeysMakesOnlyItsOwnGroupTemporary(t *testing.T) {
	s, ctx := startSite(t), await.Within(t)
	all := s.logs(2).Queue("jobs")
	permanent := client.GroupConfig{Filter: client.MatchKeys("device/a/#")}
	s.do(func() error { return all.Group("permanent").Ensure(ctx, permanent) })
	grants := s.grants("consume:prod/jobs")
	grants[0].Keys = []string{"device/a/#"}
	q := s.connect(s.keyOf(control.APIKeySpec{Name: "mine", Grants: grants})).Queue("jobs")
	mine := client.GroupConfig{Filter: permanent.Filter, DeleteAfter: 2 * time.Second}
	s.do(func() error {
		inbox, err := q.Consume(ctx, "mine", client.EnsureGroup(mine))
		if err == nil {
			inbox.Close()
		}
		return err
	})
	wide := client.EnsureGroup(client.GroupConfig{DeleteAfter: time.Second})
	if _, err := q.Consume(ctx, "mine-wide", wide); !errors.Is(err, code.PermissionDenied) {
		t.Errorf("without a filter: %v", err)
	}
	if err := q.Group("permanent").Set(ctx, mine); !errors.Is(err, code.PermissionDenied) {
		t.Errorf("make another group temporary: %v", err)
	}
	await.True(t, "only the permanent group to remain", func() bool {
		groups, err := all.Groups(ctx)
		return err == nil && len(groups) == 1 && groups[0].Name == "permanent" && groups[0].Config.DeleteAfter == 0
	})
}
