// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"path"
	"strings"
	"sync"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/client"
	"margay.dev/controlplane/catalog"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// queuesPerSchedulePage bounds the queues that one request asks. It asks them concurrently, so that an
// unreachable one takes no time from the others.
const queuesPerSchedulePage = 32

type listSchedulesInput struct {
	NamespaceInput
	PageInput
	Warnings bool `query:"warnings" doc:"Also warn of a schedule that no group selects"`
}

// scheduleListing is a request for the schedules of one queue, and its result.
type scheduleListing struct {
	Queue   string                 // full name
	After   string                 // only names above this one
	Visible func(name string) bool // whether the caller may see a schedule

	Schedules []control.ScheduleSummary
	Err       error
}

func (d dataRoutes) registerSchedules() {
	register(d.API, huma.Operation{
		OperationID: "list-all-schedules", Method: http.MethodGet, Path: namespacePath + "/schedules", Tags: []string{"queues"},
		Metadata: onOwnSchedules(), Summary: "List the schedules of all queues",
		Description: "Returns those that the token may see, in order of queue and name, without their values and headers.",
	}, func(ctx context.Context, in *listSchedulesInput) (*payload[control.SchedulePage], error) {
		listings, next, err := d.scheduleListings(ctx, in)
		if err != nil {
			return nil, err
		}
		if len(listings) > 0 {
			grant := token.Grant{Actions: []token.Action{token.Manage}, Resource: control.FullName(in.Tenant, in.Namespace, "*")}
			// A shared client has the grant for only one log.
			err = d.withClient(ctx, []token.Grant{grant}, func(ctx context.Context, c *client.Client) error {
				var reads sync.WaitGroup
				for i := range listings {
					reads.Go(func() { listings[i].Err = d.readSchedules(ctx, c, &listings[i], in) })
				}
				reads.Wait()
				return nil
			})
		}
		return respond(schedulePage(listings, in.Limit, next), err)
	})
}

// scheduleListings returns the queues of a page, and the cursor after them if more follow. A cursor is
// QUEUE after a whole queue, and QUEUE/SCHEDULE within one.
func (d dataRoutes) scheduleListings(ctx context.Context, in *listSchedulesInput) (listings []scheduleListing, next string, _ error) {
	queue, schedule, within := strings.Cut(in.Cursor, "/")
	if in.Cursor != "" && (!control.ValidName(queue) || (within && !control.ValidName(schedule))) {
		return nil, "", errInvalidCursor()
	}
	claims := claimsOf(ctx)
	if x, ok := visibleSchedules(claims, control.FullName(in.Tenant, in.Namespace, queue)); ok && within {
		x.After = schedule
		listings = append(listings, x)
	}
	q := catalog.Query{Class: catalog.Unsettled, Prefix: control.FullName(in.Tenant, in.Namespace, "")}
	q.Match = func(log string) bool {
		_, allowed := visibleSchedules(claims, log)
		return allowed
	}
	page, err := d.cfg.Logs.List(ctx, q, q.Prefix+queue, queuesPerSchedulePage+1)
	if err != nil {
		return nil, "", err
	}
	for i := range page {
		if len(listings) == queuesPerSchedulePage {
			return listings, path.Base(listings[len(listings)-1].Queue), nil
		}
		x, _ := visibleSchedules(claims, page[i].FullName())
		listings = append(listings, x)
	}
	return listings, "", nil
}

// visibleSchedules applies the brokers' rule: a consumer or a manager sees all of a queue's schedules, and a
// publisher those whose names it may use as keys.
func visibleSchedules(claims *token.Claims, queue string) (_ scheduleListing, allowed bool) {
	all := claims.Allows(token.Consume, queue) || claims.Allows(token.Manage, queue)
	visible := func(name string) bool { return all || claims.AllowsKey(token.Publish, queue, []byte(name)) }
	return scheduleListing{Queue: queue, Visible: visible}, all || claims.Allows(token.Publish, queue)
}

// readSchedules adds at most in.Limit schedules to the listing.
func (d dataRoutes) readSchedules(ctx context.Context, c *client.Client, listing *scheduleListing, in *listSchedulesInput) error {
	queue := c.Queue(listing.Queue)
	warningOf := client.Internal.ScheduleWarnings(ctx, queue)
	for x, err := range queue.Schedules(ctx, listing.After) {
		if err != nil {
			return err
		}
		if !listing.Visible(x.Name) {
			continue
		}
		var unselected string
		if in.Warnings {
			unselected = warningOf(x.Name)
		}
		cfg := &x.Config
		listing.Schedules = append(listing.Schedules, control.ScheduleSummary{
			Name: x.Name, Cron: cfg.Cron, Zone: cfg.Zone, Every: control.Duration(cfg.Every), TTL: control.Duration(cfg.TTL), Priority: cfg.Priority,
			Paused: x.Paused, Next: x.Next.UTC(), Last: x.Last.UTC(), Ticks: x.Ticks, Problem: x.Problem,
			Warning: cmp.Or(unselected, d.cfg.DataPlane.ScheduleRules().Warning(cfg.Cron)),
		})
		if len(listing.Schedules) == in.Limit {
			break
		}
	}
	return nil
}

func schedulePage(listings []scheduleListing, limit int, next string) control.SchedulePage {
	page := control.SchedulePage{Items: []control.ScheduleSummary{}, Unreachable: []control.UnreachableQueue{}, Next: next}
	for _, x := range listings {
		queue := path.Base(x.Queue)
		for i := range x.Schedules {
			s := &x.Schedules[i]
			s.Queue = queue
			page.Items = append(page.Items, *s)
			if len(page.Items) == limit {
				page.Next = queue + "/" + s.Name
				return page
			}
		}
		deleted := errors.Is(x.Err, code.NotFound) || errors.Is(x.Err, code.Deleted)
		if x.Err != nil && !deleted {
			page.Unreachable = append(page.Unreachable, control.UnreachableQueue{Queue: queue, Error: code.From(x.Err).Message})
		}
	}
	return page
}
