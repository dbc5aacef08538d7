// SPDX-License-Identifier: Apache-2.0

package tenants

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func (s *site) refused(want code.Code, f func() error) {
	s.t.Helper()
	if err := s.final(f); !errors.Is(err, want) {
		s.t.Errorf("got %v, want %v", err, want)
	}
}

func (s *site) groups(a *admin.Client) admin.Groups {
	groups, err := a.Groups("jobs")
	s.must(err)
	return groups
}

// changeGroup makes a change, and waits until the group "workers" satisfies ok.
func (s *site) changeGroup(change func() error, ok func(control.GroupDocument) bool) {
	s.t.Helper()
	s.do(change)
	s.until(nil, func() error {
		all, err := s.groups(s.admin).List(s.t.Context())
		if err == nil && (len(all) != 1 || !ok(all[0])) {
			return fmt.Errorf("%+v", all)
		}
		return err
	})
}

func TestGroupsOverREST(t *testing.T) { scenario.Run(t, testGroupsOverREST) }

func testGroupsOverREST(t *testing.T) {
	s, ctx := startSite(t), await.Within(t)
	s.must(errOf(s.logs(3).Queue("jobs").PushBatch(ctx, value(1), value(1))))
	groups := s.groups(s.rest(s.key("manager", "manage:prod/jobs")))
	create := func(spec control.GroupSpec) func() error {
		return func() error { return errOf(groups.Create(ctx, spec)) }
	}
	type doc = control.GroupDocument
	s.changeGroup(create(control.GroupSpec{Name: "workers", Settings: control.GroupSettings{MaxAttempts: new(0)}}),
		func(g doc) bool { return g.Ready == 2 && *g.Settings.MaxAttempts == 0 && len(g.Shards) == 3 })
	s.changeGroup(func() error { return groups.Pause(ctx, "workers") }, func(g doc) bool { return g.Paused })
	s.changeGroup(func() error {
		return groups.Update(ctx, "workers", control.GroupSettings{AckWait: control.Duration(time.Hour)})
	},
		func(g doc) bool {
			return g.Paused && time.Duration(g.Settings.AckWait) == time.Hour && *g.Settings.MaxAttempts == 10
		})
	s.changeGroup(func() error { return groups.Resume(ctx, "workers") }, func(g doc) bool { return !g.Paused })
	s.changeGroup(func() error { return groups.Seek(ctx, "workers", "latest") }, func(g doc) bool { return g.Ready == 0 })
	s.changeGroup(func() error { return groups.Reset(ctx, "workers") }, func(g doc) bool { return g.Ready == 2 })

	s.do(create(control.GroupSpec{Name: "workers"}))
	s.refused(code.Conflict, create(control.GroupSpec{Name: "workers", Settings: control.GroupSettings{FairKeys: true}}))
	s.refused(code.BadRequest, create(control.GroupSpec{Name: "No Name"}))
	s.refused(code.BadRequest, create(control.GroupSpec{Name: "x", From: "yesterday"}))
	s.refused(code.BadRequest, create(control.GroupSpec{Name: "x", Settings: control.GroupSettings{AckWait: 1}}))
	s.refused(code.PermissionDenied, func() error { return errOf(groups.DeadLetters(ctx, "workers", "")) })
	s.until(code.NotFound, func() error { return groups.Delete(ctx, "workers") })
	s.refused(code.NotFound, func() error { return errOf(groups.Get(ctx, "workers")) })
}

func TestDeadLettersOverREST(t *testing.T) { scenario.Run(t, testDeadLettersOverREST) }

func testDeadLettersOverREST(t *testing.T) {
	s, ctx := startSite(t), await.Within(t)
	jobs, groups := s.logs(3).Queue("jobs"), s.groups(s.admin)
	const dead = 210 // three pages
	for i := range dead {
		jobs.PushAsync(ctx, client.Record{Key: fmt.Append(nil, i), Value: []byte{0xff}})
	}
	consumer, err := jobs.Consume(ctx, "workers")
	s.must(err)
	handled := make(chan error)
	go func() {
		handled <- consumer.Handle(ctx, 64, func(context.Context, *client.Message) error { return client.RejectMessage(errors.New("bad")) })
	}()
	s.changeGroup(func() error { return jobs.Flush(ctx) }, func(g control.GroupDocument) bool { return g.Dead == dead })
	consumer.Close()
	<-handled

	var ids []string
	for cursor, more := "", true; more; more = cursor != "" {
		var page control.Page[control.DeadLetter]
		s.do(func() error { page, err = groups.DeadLetters(ctx, "workers", cursor); return err })
		for _, m := range page.Items {
			if slices.Contains(ids, m.ID) || m.Reason != "rejected" || string(m.Value) != "\xff" {
				t.Fatalf("repeated or wrong: %+v", m)
			}
			ids = append(ids, m.ID)
		}
		cursor = page.Next
	}
	if len(ids) != dead {
		t.Fatalf("listed %d dead letters", len(ids))
	}
	discard := func(x control.DeadLetterSelection) func() error {
		return func() error { return errOf(groups.Discard(ctx, "workers", x)) }
	}
	s.refused(code.BadRequest, discard(control.DeadLetterSelection{}))
	s.refused(code.BadRequest, discard(control.DeadLetterSelection{IDs: []string{ids[0], "x"}}))
	s.changeGroup(discard(control.DeadLetterSelection{IDs: ids[5:15]}), func(g control.GroupDocument) bool { return g.Dead == dead-10 })
	s.changeGroup(func() error {
		return errOf(groups.Redrive(ctx, "workers", control.Redrive{All: true}))
	}, func(g control.GroupDocument) bool { return g.Totals.Redriven == dead-10 })
}

func TestCursorsOverREST(t *testing.T) { scenario.Run(t, testCursorsOverREST) }

func testCursorsOverREST(t *testing.T) {
	s, ctx := startSite(t), await.Within(t)
	c := s.logs(3)
	sub, err := c.Subscribe(ctx, "orders", client.Durable("reports"))
	s.must(err)
	sub.Close()
	s.must(errOf(c.Publisher("orders").PublishBatch(ctx, value(1), value(1))))
	var all []admin.Cursor
	list := func() error { all, err = s.admin.Cursors(ctx, "orders"); return err }
	if s.do(list); len(all) != 3 || all[0].Lag+all[1].Lag+all[2].Lag != 2 {
		t.Errorf("cursors: %+v", all)
	}
	if all, err := s.connect(s.key("d1", "subscribe:prod/orders:device/{id}/#")).Cursors(ctx, "orders"); len(all) > 0 || err != nil {
		t.Errorf("a device sees %+v, %v", all, err)
	}
	s.until(code.NotFound, func() error { return s.admin.DeleteCursor(ctx, "orders", "reports") })
	if s.do(list); len(all) != 0 {
		t.Errorf("after the deletion: %+v", all)
	}
	s.refused(code.NotFound, func() error { return errOf(s.admin.Cursors(ctx, "missing")) })
}

func (s *site) connections(a *admin.Client, tenant string) (all []admin.Connection) {
	s.t.Helper()
	s.do(func() (err error) {
		var unreachable []string
		if all, unreachable, err = a.Connections(s.t.Context(), tenant); len(unreachable) > 0 {
			return code.New(code.Unavailable, "no response from %v", unreachable)
		}
		return err
	})
	return all
}

func TestConnectionsOverREST(t *testing.T) { scenario.Run(t, testConnectionsOverREST) }

func testConnectionsOverREST(t *testing.T) {
	s, ctx := startSite(t), await.Within(t)
	p := s.logs(1).Publisher("orders")
	s.must(errOf(p.Publish(ctx, value(1000))))
	s.connect(s.context)
	boss := s.rest(s.key("boss", "admin"))
	isForeign := func(c admin.Connection) bool { return c.Tenant != "acme" }
	all, own := s.connections(s.admin, ""), s.connections(boss, "acme")
	foreign := slices.IndexFunc(all, isForeign)
	busy := slices.IndexFunc(own, func(c admin.Connection) bool { return c.Subject == "app" && c.PublishedBytes > 1000 })
	if foreign < 0 || busy < 0 || slices.ContainsFunc(own, isForeign) {
		t.Fatalf("the operator sees %+v\nthe tenant sees %+v", all, own)
	}
	s.refused(code.NotFound, func() error { return boss.CloseConnection(ctx, "acme", all[foreign].ID) })
	s.refused(code.PermissionDenied, func() error { return boss.CloseConnection(ctx, "", all[foreign].ID) })
	s.refused(code.BadRequest, func() error { return boss.CloseConnection(ctx, "acme", "nonsense") })
	s.until(code.NotFound, func() error { return boss.CloseConnection(ctx, "acme", own[busy].ID) })
	if slices.ContainsFunc(s.connections(boss, "acme"), func(c admin.Connection) bool { return c.ID == own[busy].ID }) {
		t.Error("the connection is still open")
	}
	s.must(errOf(p.Publish(ctx, value(1))))
}
