// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"time"

	"margay.dev/client"
	"margay.dev/wire/token"
)

type jobListInput struct {
	GroupPath
	State   string `query:"state" required:"true" enum:"ready,delayed,in_flight,dead" doc:"Which jobs to list"`
	Key     string `query:"key" doc:"Select jobs with this key"`
	Prefix  string `query:"prefix" doc:"Select jobs whose key has this prefix"`
	Pattern string `query:"pattern" doc:"Select jobs whose key matches this topic pattern"`
	Error   string `query:"error" maxLength:"256" doc:"Select jobs whose last error contains this text, in any case. For a dead letter without an error, the reason is searched"`
	Limit   int    `query:"limit" default:"100" minimum:"1" maximum:"1000" doc:"Most jobs in a page"`
	Cursor  string `query:"cursor" doc:"The next field of the previous page"`
	Values  bool   `query:"values" default:"true" doc:"If false, each value is null, and the headers are absent"`
}

// job is a message with its state in a group.
type job struct {
	ID string `json:"id" doc:"SHARD/OFFSET"`
	Record
	State      string    `json:"state" enum:"ready,delayed,in_flight,dead"`
	Attempts   int       `json:"attempts" doc:"Failed attempts so far"`
	Attempt    int       `json:"attempt,omitempty" doc:"The attempt that is in flight, from 1"`
	Worker     string    `json:"worker,omitempty" doc:"The consumer that holds a job in flight"`
	Since      time.Time `json:"since,omitzero" doc:"When the worker was allowed to start the job, or when the job became a dead letter"`
	Prefetched bool      `json:"prefetched,omitempty" doc:"The worker holds the job, but may not start it yet"`
	Due        time.Time `json:"due,omitzero" doc:"When a delayed job is due"`
	Expires    time.Time `json:"expires,omitzero"`
	Priority   uint8     `json:"priority,omitempty"`
	Reason     string    `json:"reason,omitempty" enum:"attempts,rejected,expired" doc:"Why the job is a dead letter"`
	Error      string    `json:"error,omitempty" doc:"Why the last attempt failed, unless the job is in flight"`
}

type jobPage struct {
	Items []job     `json:"items" nullable:"false"`
	Next  string    `json:"next,omitempty" doc:"Cursor of the next page; absent after the last one"`
	Order string    `json:"order" enum:"longest_first,offset" doc:"Jobs in flight come longest first, and the others by offset"`
	Now   time.Time `json:"now" doc:"The gateway's time. A job in flight has run from its since until now"`
}

func (g *Gateway) registerJobList() {
	register(g, operation{
		id: "list-jobs", route: "GET /queues/{name}/groups/{group}/jobs", tag: "messages", needs: token.Consume,
		summary:     "List a group's ready, delayed, in-flight or dead jobs",
		description: "Each request reads a bounded part of the queue, so a page can be short or empty and still have a next one.",
		returns:     bodies{jsonType: jobPage{}},
	}, listJobs)
}

func (in *jobListInput) query() (client.JobQuery, error) {
	states := map[string]client.MessageState{
		"ready": client.Ready, "delayed": client.Delayed, "in_flight": client.InFlight, "dead": client.Dead,
	}
	query := client.JobQuery{State: states[in.State], Error: in.Error, Limit: in.Limit, Cursor: in.Cursor}
	var selectors []client.Selector
	if in.Key != "" {
		selectors = append(selectors, client.Key(in.Key))
	}
	if in.Prefix != "" {
		selectors = append(selectors, client.Prefix(in.Prefix))
	}
	if in.Pattern != "" {
		selectors = append(selectors, client.Pattern(in.Pattern))
	}
	if len(selectors) > 1 {
		return query, badRequest("want only one of key, prefix and pattern")
	}
	if len(selectors) == 1 {
		query.Keys = selectors[0]
	}
	return query, nil
}

func listJobs(ctx context.Context, c *call, in *jobListInput) error {
	query, err := in.query()
	if err != nil {
		return err
	}
	if err := c.g.addReader(); err != nil {
		return err
	}
	c.onFinish(c.g.removeReader)
	found, err := c.session.queue(c.log).Group(in.Group).Jobs(ctx, query)
	if err != nil {
		return err
	}
	page := jobPage{Items: make([]job, len(found.Jobs)), Next: found.Next, Order: "offset", Now: time.Now().UTC()}
	inFlight := query.State == client.InFlight
	if inFlight {
		page.Order = "longest_first"
	}
	for i, m := range found.Jobs {
		if !in.Values {
			m.Value, m.Headers = nil, nil
		}
		page.Items[i] = viewJob(m, in.State)
		page.Items[i].Prefetched = inFlight && m.Since.IsZero()
	}
	return c.ok(page)
}

func viewJob(m *client.QueueRecord, state string) job {
	v := job{
		ID: m.ID().String(), Record: viewRecord(&m.Record), State: state, Attempts: m.Attempts, Worker: m.Consumer,
		Since: m.Since.UTC(), Expires: m.Expires.UTC(), Priority: m.Priority, Reason: client.Internal.ReasonName(m.Reason), Error: m.Error,
	}
	if m.State == client.InFlight {
		v.Attempt = m.Attempts + 1
	}
	if m.State == client.Delayed { // in flight, Due is the end of the claim
		v.Due = m.Due.UTC()
	}
	return v
}
