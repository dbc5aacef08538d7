// SPDX-License-Identifier: Apache-2.0

package tenants

import (
	"errors"
	"testing"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Q15
func TestConsumerOfSomeKeysHasOnlyItsInbox(t *testing.T) {
	scenario.Run(t, testConsumerOfSomeKeysHasOnlyItsInbox)
}

func testConsumerOfSomeKeysHasOnlyItsInbox(t *testing.T) {
	s, ctx := startSite(t), await.Within(t)
	all := s.logs(2).Queue("jobs")
	s.do(func() error {
		return all.Group("theirs").Ensure(ctx, client.GroupConfig{Filter: client.MatchKeys("device/b/#")})
	})
	for _, key := range []string{"device/b/1", "device/a/1", "device/c/1"} {
		s.must(errOf(all.Push(ctx, client.Record{Key: []byte(key)})))
	}
	grants := s.grants("consume:prod/jobs")
	grants[0].Keys = []string{"device/a/#"}
	q := s.connect(s.keyOf(control.APIKeySpec{Name: "mine", Grants: grants})).Queue("jobs")
	mine := client.GroupConfig{Filter: client.MatchKeys("device/a/#")}
	s.do(func() error { return q.Group("mine").Ensure(ctx, mine) })

	rest, err := s.rest(s.keyOf(control.APIKeySpec{Name: "rest", Grants: grants})).Groups("jobs")
	s.must(err)
	declare := func(name string, patterns ...string) error {
		return errOf(rest.Create(ctx, control.GroupSpec{Name: name, Settings: control.GroupSettings{Filter: &control.KeyFilter{Patterns: patterns}}}))
	}
	s.do(func() error { return declare("mine", "device/a/#") })
	refused := map[string]error{
		"a wide filter over REST":  declare("rest-wide", "#"),
		"no filter over REST":      declare("rest-wide"),
		"another's name over REST": declare("theirs", "device/a/#"),
		"a wide filter":            q.Group("mine-wide").Ensure(ctx, client.GroupConfig{Filter: client.MatchKeys("device/+/1")}),
		"no filter":                errOf(q.Consume(ctx, "mine-new")),
		"another's name":           q.Group("theirs").Ensure(ctx, mine),
		"another's group":          errOf(q.Consume(ctx, "theirs")),
		"another group's counts":   errOf(q.Group("theirs").Info(ctx)),
		"a change":                 q.Group("mine").Update(ctx, client.GroupConfig{Filter: &client.KeyFilter{}}),
		"a cancellation":           errOf(q.Cancel(ctx, client.MessageID{})),
		"a deletion":               q.Group("theirs").Delete(ctx),
		"the REST API":             errOf(rest.DeadLetters(ctx, "theirs", "")),
	}
	for _, err := range q.Find(ctx) {
		refused["a search"] = err
	}
	for what, err := range refused {
		if !errors.Is(err, code.PermissionDenied) {
			t.Errorf("%s: got %v, want PermissionDenied", what, err)
		}
	}
	if groups, err := q.Groups(ctx); err != nil || len(groups) != 1 || groups[0].Name != "mine" {
		t.Errorf("the list of groups: %+v, %v", groups, err)
	}
	await.True(t, "the usage to count the message of no group", func() bool {
		for l, err := range s.admin.LogUsage(ctx, admin.UsageQuery{Prefix: "acme/prod/jobs"}) {
			return err == nil && l.Usage != nil && l.Usage.Unmatched == 1
		}
		return false
	})

	inbox, err := q.Consume(ctx, "mine")
	s.must(err)
	defer inbox.Close()
	for m, err := range inbox.Messages(ctx) {
		if err != nil {
			if !errors.Is(err, code.PermissionDenied) {
				t.Errorf("after the filter was widened: %v", err)
			}
			return
		}
		if string(m.Key) != "device/a/1" {
			t.Fatalf("got a message of key %q", m.Key)
		}
		s.must(m.Ack(ctx))
		s.do(func() error { return all.Group("mine").Update(ctx, client.GroupConfig{Filter: client.MatchKeys("#")}) })
		s.must(errOf(all.Push(ctx, client.Record{Key: []byte("device/b/2")})))
	}
}
