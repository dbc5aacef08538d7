// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// GroupDocument is a consumer group, summed over the shards of its log.
type GroupDocument struct {
	Name      string          `json:"name"`
	ID        string          `json:"id" doc:"Random and never reused"`
	Resets    uint32          `json:"resets"`
	Created   time.Time       `json:"created"`
	Paused    bool            `json:"paused"`
	Throttled bool            `json:"throttled,omitempty" doc:"Whether the throttle withholds a ready message in any shard"`
	Ready     uint64          `json:"ready" doc:"Messages that can be delivered now"`
	InFlight  uint64          `json:"in_flight" doc:"Messages held by consumers"`
	Delayed   uint64          `json:"delayed" doc:"Messages that are not due yet"`
	Dead      uint64          `json:"dead" doc:"Dead letters"`
	Exact     bool            `json:"exact" doc:"Whether ready and delayed are counts rather than estimates"`
	Oldest    time.Time       `json:"oldest,omitzero" doc:"Append time of the oldest message that is neither settled nor dead"`
	Totals    GroupTotals     `json:"totals"`
	Settings  GroupSettings   `json:"settings"`
	Consumers []GroupConsumer `json:"consumers" doc:"Empty in a listing"`
	Shards    []GroupShard    `json:"shards"`

	Warnings []string `json:"warnings,omitempty" doc:"Parts of the filter that seem to use another system's wildcards"`
}

// GroupTotals counts outcomes since a group was created or reset.
type GroupTotals struct {
	Acked          uint64 `json:"acked"`
	Expired        uint64 `json:"expired"`
	Cancelled      uint64 `json:"cancelled"`
	Lost           uint64 `json:"lost" doc:"Removed by retention or a trim before they were settled"`
	DeadLettered   uint64 `json:"dead_lettered"`
	Redriven       uint64 `json:"redriven"`
	Discarded      uint64 `json:"discarded"`
	FailedAttempts uint64 `json:"failed_attempts"`

	LostIsUpperBound bool `json:"lost_is_upper_bound,omitempty" doc:"Whether lost may include messages that the group's filter does not select"`
}

// GroupSettings holds a group's settings. In a request, zero fields take their defaults.
type GroupSettings struct {
	AckWait           Duration   `json:"ack_wait,omitempty" doc:"Time allowed to settle a message: 100ms to 12h, default 30s"`
	MaxAttempts       *int       `json:"max_attempts,omitempty" minimum:"0" doc:"Failed attempts before a message becomes a dead letter: default 10, 0 for no limit"`
	Backoff           []Duration `json:"backoff,omitzero" doc:"Delays before each redelivery; the last one repeats"`
	Order             string     `json:"order,omitempty" enum:"none,key" doc:"With key, the messages of a key are delivered one at a time"`
	FairKeys          bool       `json:"fair_keys" required:"false" doc:"Serve keys round-robin"`
	PriorityAge       Duration   `json:"priority_age" required:"false" doc:"Wait after which lower priorities share a quarter of the deliveries: default 1m"`
	DeadLetterExpired bool       `json:"dead_letter_expired" required:"false" doc:"Turn expired messages into dead letters"`
	MaxDeadLetters    int        `json:"max_dead_letters,omitempty" doc:"Dead letters at which delivery stops: default 10,000"`
	Filter            *KeyFilter `json:"filter,omitempty" doc:"Selects the group's messages by key. If it is omitted, a new group gets every message and an existing one keeps its filter; {} removes the filter"`
	DeleteAfter       *Duration  `json:"delete_after,omitempty" doc:"Makes the group temporary: it is deleted after this long without a consumer, 1s to 365d. If it is omitted, a new group is permanent and an existing one keeps its setting; 0s makes a group permanent" example:"5m"`
	Throttle          *Throttle  `json:"throttle,omitempty" doc:"Limits how many messages are held at once and how fast they are delivered, over all consumers. It is replaced as a whole. If it is omitted, a new group has none and an existing one keeps its throttle; {} removes the throttle"`
}

// KeyFilter selects the messages whose key matches any of its parts. Without parts, it selects all.
type KeyFilter struct {
	Keys     []string `json:"keys,omitempty" doc:"Whole keys"`
	Prefixes []string `json:"prefixes,omitempty" doc:"Beginnings of keys"`
	Patterns []string `json:"patterns,omitempty" doc:"Topic patterns, in which + matches one level and # the rest" example:"[\"orders/eu/#\"]"`
}

// GroupConsumer is a connected consumer of a group.
type GroupConsumer struct {
	Name     string `json:"name"`
	InFlight int    `json:"in_flight"`
	Room     bool   `json:"room" doc:"Whether the consumer accepts more messages"`
}

// GroupShard is a group's state in one shard.
type GroupShard struct {
	Shard    uint32 `json:"shard"`
	Earliest uint64 `json:"earliest"`
	Next     uint64 `json:"next" doc:"Lowest unsettled offset"`
	Latest   uint64 `json:"latest"`
	Ready    uint64 `json:"ready"`
	InFlight uint64 `json:"in_flight"`
	Delayed  uint64 `json:"delayed"`
	Dead     uint64 `json:"dead"`
	Held     string `json:"held,omitempty" doc:"Why delivery is suspended"`

	Throttled bool `json:"throttled,omitempty" doc:"Whether the throttle withholds a ready message"`
}

// GroupSpec describes a group to create.
type GroupSpec struct {
	Name     string        `json:"name" example:"workers"`
	From     string        `json:"from,omitempty" doc:"earliest (the default), latest, an RFC 3339 time or SHARD/OFFSET"`
	Settings GroupSettings `json:"settings,omitzero"`
}

// GroupSeek is the request to move a group.
type GroupSeek struct {
	To string `json:"to" minLength:"1" example:"earliest" doc:"earliest, latest, an RFC 3339 time or SHARD/OFFSET"`
}

// DeadLetter is a message that a group no longer delivers.
type DeadLetter struct {
	ID       string         `json:"id" doc:"SHARD/OFFSET"`
	Key      []byte         `json:"key,omitzero"`
	Value    []byte         `json:"value,omitzero"`
	Headers  []RecordHeader `json:"headers,omitempty"`
	Appended time.Time      `json:"appended"`
	Since    time.Time      `json:"since" doc:"When it became a dead letter"`
	Attempts int            `json:"attempts"`
	Reason   string         `json:"reason" enum:"attempts,rejected,expired"`
	Error    string         `json:"error,omitempty" doc:"What the last consumer reported"`
}

// RecordHeader is a header of a record.
type RecordHeader struct {
	Key   string `json:"key"`
	Value []byte `json:"value,omitzero"`
}

// DeadLetterSelection selects dead letters. Exactly one field must be set, so that an empty list
// never means all of them.
type DeadLetterSelection struct {
	IDs []string `json:"ids,omitempty" doc:"Messages as SHARD/OFFSET; required unless all is true"`
	All bool     `json:"all,omitempty" example:"true"`
}

// Redrive is the request to deliver dead letters again.
type Redrive struct {
	DeadLetterSelection
	Rate int `json:"rate,omitempty" minimum:"0" doc:"Messages per second; 0 for no limit"`
}

// Affected is the number of messages that a request changed.
type Affected struct {
	Count uint64 `json:"count"`
}

// Groups manages the consumer groups of one log. Each shard keeps its own state, so a failed change
// may have been applied in some shards. It is safe to repeat.
type Groups struct {
	client *Client
	path   string
}

// Groups returns a handle for the consumer groups of a log.
func (c *Client) Groups(tenant, namespace, log string) Groups {
	return Groups{c, c.Logs("log").one(tenant, namespace, log) + "/groups"}
}

func (g Groups) do(ctx context.Context, method, group, suffix string, in, out any) error {
	return g.client.do(asCommand(ctx), method, g.path+pathLevel(group)+suffix, "", in, out)
}

// List returns the groups in order of name.
func (g Groups) List(ctx context.Context) ([]GroupDocument, error) {
	return list[GroupDocument](ctx, g.client, g.path)
}

// Create creates a group. If it exists and differs in a setting that is not zero in spec, the error is
// code.Conflict.
func (g Groups) Create(ctx context.Context, spec GroupSpec) (d GroupDocument, err error) {
	// GroupSettings writes false, as a response must. In this request, that would be a demand.
	type settings struct {
		GroupSettings
		FairKeys          bool `json:"fair_keys,omitempty"`
		DeadLetterExpired bool `json:"dead_letter_expired,omitempty"`
	}
	body := struct {
		GroupSpec
		Settings settings `json:"settings,omitzero"`
	}{spec, settings{spec.Settings, spec.Settings.FairKeys, spec.Settings.DeadLetterExpired}}
	err = g.client.do(asCommand(ctx), http.MethodPost, g.path, "", body, &d)
	return d, err
}

// Get returns a group with its consumers.
func (g Groups) Get(ctx context.Context, group string) (d GroupDocument, err error) {
	err = g.do(ctx, http.MethodGet, group, "", nil, &d)
	return d, err
}

// Update replaces all of a group's settings, except Filter, DeleteAfter and Throttle if they are nil.
func (g Groups) Update(ctx context.Context, group string, s GroupSettings) error {
	return g.do(ctx, http.MethodPut, group, "/settings", s, nil)
}

// Delete deletes a group and ends its consumers.
func (g Groups) Delete(ctx context.Context, group string) error {
	return g.do(ctx, http.MethodDelete, group, "", nil, nil)
}

// Pause stops deliveries until [Groups.Resume].
func (g Groups) Pause(ctx context.Context, group string) error {
	return g.do(ctx, http.MethodPost, group, "/pause", nil, nil)
}

// Resume restarts deliveries.
func (g Groups) Resume(ctx context.Context, group string) error {
	return g.do(ctx, http.MethodPost, group, "/resume", nil, nil)
}

// Reset restarts a group at the earliest message, without attempts, dead letters or totals.
func (g Groups) Reset(ctx context.Context, group string) error {
	return g.do(ctx, http.MethodPost, group, "/reset", nil, nil)
}

// Seek moves a group to "earliest", "latest", an RFC 3339 time or SHARD/OFFSET.
func (g Groups) Seek(ctx context.Context, group, to string) error {
	return g.do(ctx, http.MethodPost, group, "/seek", GroupSeek{To: to}, nil)
}

// DeadLetters returns a page of dead letters. The cursor is empty, or Next of the previous page.
// It requires the consume grant.
func (g Groups) DeadLetters(ctx context.Context, group, cursor string) (p Page[DeadLetter], err error) {
	err = g.do(ctx, http.MethodGet, group, "/dead-letters?cursor="+url.QueryEscape(cursor), nil, &p)
	return p, err
}

// Redrive delivers dead letters again and returns their number.
func (g Groups) Redrive(ctx context.Context, group string, r Redrive) (uint64, error) {
	var n Affected
	err := g.do(ctx, http.MethodPost, group, "/dead-letters/redrive", r, &n)
	return n.Count, err
}

// Discard settles dead letters and returns their number.
func (g Groups) Discard(ctx context.Context, group string, s DeadLetterSelection) (uint64, error) {
	var n Affected
	err := g.do(ctx, http.MethodPost, group, "/dead-letters/discard", s, &n)
	return n.Count, err
}

// CursorDocument is the position of a durable subscription in one shard.
type CursorDocument struct {
	Name       string    `json:"name"`
	Shard      uint32    `json:"shard"`
	Offset     uint64    `json:"offset" doc:"Offset of the next record to read"`
	Generation uint64    `json:"generation"`
	Lag        uint64    `json:"lag" doc:"Retained records that have not been read"`
	Held       bool      `json:"held" doc:"Whether a subscription has the cursor open"`
	Updated    time.Time `json:"updated" doc:"When the cursor was last opened or moved"`
}

// Cursors returns a log's cursors in order of shard and name.
func (c *Client) Cursors(ctx context.Context, tenant, namespace, log string) ([]CursorDocument, error) {
	return list[CursorDocument](ctx, c, c.Logs("log").one(tenant, namespace, log)+"/cursors")
}

// DeleteCursor deletes a durable subscription in all shards and ends its reader.
func (c *Client) DeleteCursor(ctx context.Context, tenant, namespace, log, cursor string) error {
	return c.do(asCommand(ctx), http.MethodDelete, c.Logs("log").one(tenant, namespace, log)+"/cursors"+pathLevel(cursor), "", nil, nil)
}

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
