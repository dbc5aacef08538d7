// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// ScheduleSummary describes a schedule, without the value and the headers of its messages.
type ScheduleSummary struct {
	Queue    string    `json:"queue"`
	Name     string    `json:"name"`
	Cron     string    `json:"cron,omitempty"`
	Zone     string    `json:"zone,omitempty" doc:"IANA time zone of cron; absent for UTC"`
	Every    Duration  `json:"every,omitempty"`
	TTL      Duration  `json:"ttl,omitempty" doc:"Of each message"`
	Priority uint8     `json:"priority,omitempty"`
	Paused   bool      `json:"paused"`
	Next     time.Time `json:"next,omitzero" doc:"The next tick; absent in a pause"`
	Last     time.Time `json:"last,omitzero" doc:"The latest tick that was pushed"`
	Ticks    uint64    `json:"ticks" doc:"Ticks pushed so far, without manual runs"`
	Problem  string    `json:"problem,omitempty" doc:"Why ticks cannot be pushed"`
	Warning  string    `json:"warning,omitempty" doc:"Why the cron expression may not mean what its author meant"`
}

// UnreachableQueue is a queue whose schedules could not be read.
type UnreachableQueue struct {
	Queue string `json:"queue"`
	Error string `json:"error"`
}

// SchedulePage is one page of a namespace's schedules, in order of queue and name.
type SchedulePage struct {
	Items       []ScheduleSummary  `json:"items" nullable:"false"`
	Unreachable []UnreachableQueue `json:"unreachable" nullable:"false" doc:"Queues whose schedules are missing from this page"`
	Next        string             `json:"next,omitempty" doc:"The cursor of the next page, if there is one. Even an empty page can have one"`
}

// Schedules returns a page of the schedules that the caller may see in a namespace. An empty cursor selects
// the first page.
func (c *Client) Schedules(ctx context.Context, tenant, namespace, cursor string) (p SchedulePage, err error) {
	path := "/v1/tenants/" + url.PathEscape(tenant) + "/namespaces/" + url.PathEscape(namespace) + "/schedules"
	err = c.do(ctx, http.MethodGet, path+"?limit=1000&cursor="+url.QueryEscape(cursor), "", nil, &p)
	return p, err
}
