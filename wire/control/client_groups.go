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
func (g Groups) Create(ctx context.Context, spec GroupSpec) (GroupDocument, error) {
	// GroupSettings writes false, as a response must. In this request, that would be a demand.
	body := struct {
		GroupSpec
		Settings map[string]any `json:"settings,omitempty"`
	}{spec, map[string]any{}}
	for _, s := range GroupSettingList() {
		if field := s.field(&spec.Settings); !field.IsZero() {
			body.Settings[s.Name] = field.Interface()
		}
	}
	return fetch[GroupDocument](asCommand(ctx), g.client, http.MethodPost, g.path, 0, body)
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
