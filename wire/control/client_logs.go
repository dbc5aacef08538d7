// SPDX-License-Identifier: Apache-2.0

package control

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// Logs manages the logs of one preset: streams, caches or queues.
type Logs struct {
	client     *Client
	collection string
}

// Logs returns the operations for a preset, such as [PresetStream].
func (c *Client) Logs(preset string) Logs { return Logs{client: c, collection: "/" + preset + "s"} }

// LogPage is one page of a listing, in order of name.
type LogPage struct {
	Items []LogDocument `json:"items"`
	Next  string        `json:"next"`
}

// Create creates a log. If one exists with the name and the settings that spec gives, Create returns it.
func (s Logs) Create(ctx context.Context, tenant, namespace string, spec LogSpec) (LogDocument, error) {
	return fetch[LogDocument](ctx, s.client, http.MethodPost, s.all(tenant, namespace), 0, spec)
}

// Set creates a log, or replaces its settings. Omitted ones return to their defaults, except the shards,
// replicas, storage, keep, tiering, partitioner, unmatched and those of Kafka.
func (s Logs) Set(ctx context.Context, tenant, namespace string, spec LogSpec) (LogDocument, error) {
	var (
		tried    string // the condition of the previous round
		conflict error  // the result of the previous round
	)
	// Without a condition, a request that arrives late would undo a later change.
	for {
		have, err := s.Get(ctx, tenant, namespace, spec.Name)
		if err != nil && !errors.Is(err, code.NotFound) {
			return LogDocument{}, err
		}
		match := cmp.Or(ifMatch(have.Version), ifMissing)
		if match == tried { // no concurrent change has caused the conflict
			return LogDocument{}, conflict
		}
		var d LogDocument
		err = s.client.do(ctx, http.MethodPut, s.one(tenant, namespace, spec.Name), match, spec, &d)
		if !errors.Is(err, code.Conflict) {
			return d, err
		}
		tried, conflict = match, err
	}
}

// Get returns a log's settings.
func (s Logs) Get(ctx context.Context, tenant, namespace, name string) (LogDocument, error) {
	return fetch[LogDocument](ctx, s.client, http.MethodGet, s.one(tenant, namespace, name), 0, nil)
}

// List returns at most limit logs, starting at cursor. A limit of 0 selects the server's default,
// and an empty cursor selects the first page.
func (s Logs) List(ctx context.Context, tenant, namespace, cursor string, limit int) (LogPage, error) {
	q := url.Values{}
	if cursor != "" {
		q.Set("cursor", cursor)
	}
	if limit > 0 {
		q.Set("limit", strconv.Itoa(limit))
	}
	path := s.all(tenant, namespace)
	if len(q) > 0 {
		path += "?" + q.Encode()
	}
	return fetch[LogPage](ctx, s.client, http.MethodGet, path, 0, nil)
}

// Update changes the settings in the patch. If version is nonzero and differs from the log's
// version, Update fails with code.Conflict.
func (s Logs) Update(ctx context.Context, tenant, namespace, name string, version uint64, patch LogPatch) (LogDocument, error) {
	var d LogDocument
	err := s.pinned(ctx, tenant, namespace, name, version, func(version uint64) error {
		return s.client.do(ctx, http.MethodPatch, s.one(tenant, namespace, name), ifMatch(version), patch, &d)
	})
	return d, err
}

// Delete deletes a log and its records. It checks version as [Logs.Update] does.
func (s Logs) Delete(ctx context.Context, tenant, namespace, name string, version uint64) error {
	return s.pinned(ctx, tenant, namespace, name, version, func(version uint64) error {
		return s.client.do(ctx, http.MethodDelete, s.one(tenant, namespace, name), ifMatch(version), nil, nil)
	})
}

// pinned calls change with the given version, or with the log's current one if that is 0. A request without
// a version could arrive late, and undo a later change or delete a log that was created again.
func (s Logs) pinned(ctx context.Context, tenant, namespace, name string, version uint64, change func(version uint64) error) error {
	if version != 0 {
		return change(version)
	}
	var conflict error // the result of the previous round
	for {
		have, err := s.Get(ctx, tenant, namespace, name)
		if errors.Is(err, code.PermissionDenied) {
			return change(0) // it needs the same grant, and the audit log must show its refusal
		}
		if err != nil {
			return err
		}
		if conflict != nil && have.Version == version { // no concurrent update has caused it
			return conflict
		}
		err = change(have.Version)
		if !errors.Is(err, code.Conflict) {
			return err
		}
		version, conflict = have.Version, err
	}
}

func (s Logs) all(tenant, namespace string) string {
	return "/v1/tenants/" + url.PathEscape(tenant) + "/namespaces/" + url.PathEscape(namespace) + s.collection
}

func (s Logs) one(tenant, namespace, name string) string {
	return s.all(tenant, namespace) + "/" + url.PathEscape(name)
}

// CreateStream creates a stream; see [Logs.Create].
func (c *Client) CreateStream(ctx context.Context, tenant, namespace string, spec StreamSpec) (Stream, error) {
	d, err := c.Logs(PresetStream).Create(ctx, tenant, namespace, LogSpec(spec))
	return Stream(d), err
}

// Stream returns a stream's settings.
func (c *Client) Stream(ctx context.Context, tenant, namespace, name string) (Stream, error) {
	d, err := c.Logs(PresetStream).Get(ctx, tenant, namespace, name)
	return Stream(d), err
}

// Streams returns a page of streams; see [Logs.List].
func (c *Client) Streams(ctx context.Context, tenant, namespace, cursor string, limit int) (StreamList, error) {
	p, err := c.Logs(PresetStream).List(ctx, tenant, namespace, cursor, limit)
	l := StreamList{Next: p.Next}
	for i := range p.Items {
		l.Items = append(l.Items, Stream(p.Items[i]))
	}
	return l, err
}

// UpdateStream changes a stream's settings; see [Logs.Update].
func (c *Client) UpdateStream(ctx context.Context, tenant, namespace, name string, version uint64, patch StreamPatch) (Stream, error) {
	d, err := c.Logs(PresetStream).Update(ctx, tenant, namespace, name, version, LogPatch(patch))
	return Stream(d), err
}

// DeleteStream deletes a stream and its records; see [Logs.Delete].
func (c *Client) DeleteStream(ctx context.Context, tenant, namespace, name string, version uint64) error {
	return c.Logs(PresetStream).Delete(ctx, tenant, namespace, name, version)
}

// CreateCache creates a cache; see [Logs.Create].
func (c *Client) CreateCache(ctx context.Context, tenant, namespace string, spec CacheSpec) (Cache, error) {
	d, err := c.Logs(PresetCache).Create(ctx, tenant, namespace, LogSpec(spec))
	return Cache(d), err
}

// CreateQueue creates a queue; see [Logs.Create].
func (c *Client) CreateQueue(ctx context.Context, tenant, namespace string, spec QueueSpec) (Queue, error) {
	d, err := c.Logs(PresetQueue).Create(ctx, tenant, namespace, LogSpec(spec))
	return Queue(d), err
}

// The values of [KeyPlacement.Keys].
const (
	// KeysHome means that a request by key uses only the shard that the log's partitioner selects.
	KeysHome = "home"
	// KeysScattered means that reads by key ask every shard, and that conditions, counters and watches
	// are refused.
	KeysScattered = "scattered"
)

// KeyPlacement reports where a log expects the records of a key.
type KeyPlacement struct {
	Keys    string `json:"keys" enum:"home,scattered" doc:"home: requests by key use one shard. scattered: reads by key ask every shard, and conditions, counters and watches are refused"`
	ByKafka bool   `json:"by_kafka" doc:"Stored data shows that a Kafka producer has misplaced keys, so the log cannot be set to home"`
	// Unexplained counts records from before format version 4 only.
	Unexplained uint64 `json:"unexplained_records" doc:"Records outside their key's home shard that either a native publisher with a shard key or a Kafka producer wrote"`
}

// KeyPlacementChange is an operator's statement about a log's keys.
type KeyPlacementChange struct {
	Keys string `json:"keys" enum:"home,scattered" doc:"scattered if a Kafka producer has misplaced keys, and otherwise home"`
}

func keyPlacementPath(tenant, namespace, log string) string {
	return tenantPath(tenant) + "/namespaces" + pathLevel(namespace) + "/logs" + pathLevel(log) + "/key-placement"
}

// KeyPlacement searches a log for misplaced keys. While the brokers are reading the log, it fails with
// code.Opening, and a later call continues the search.
func (c *Client) KeyPlacement(ctx context.Context, tenant, namespace, log string) (KeyPlacement, error) {
	return fetch[KeyPlacement](ctx, c, http.MethodGet, keyPlacementPath(tenant, namespace, log), 0, nil)
}

// SetKeyPlacement sets a log to [KeysHome] or [KeysScattered]. It searches like [Client.KeyPlacement].
// If a Kafka producer is known to have misplaced keys, KeysHome fails with code.Conflict. After any
// other error some shards may have changed, and the call should be repeated.
func (c *Client) SetKeyPlacement(ctx context.Context, tenant, namespace, log, keys string) (KeyPlacement, error) {
	return fetch[KeyPlacement](ctx, c, http.MethodPut, keyPlacementPath(tenant, namespace, log), 0, KeyPlacementChange{keys})
}

// ReadOnlyPath is the path of the read-only mode.
const ReadOnlyPath = "/v1/read-only"

// WarningReadOnly is the [StatusWarning.Name] of a node or cluster that is read-only.
const WarningReadOnly = "read_only"

// readOnlyPoll is the pause between two requests of [Client.AwaitReadOnly].
const readOnlyPoll = 100 * time.Millisecond

// ReadOnly is an operator's order that a node or cluster accept no changes. The zero value is no order.
type ReadOnly struct {
	Version uint64    `json:"version,omitempty" doc:"The catalog version that began the mode. It differs if the mode was lifted in between"`
	Since   time.Time `json:"since,omitzero"`
	NewSite string    `json:"new_site,omitempty" doc:"Where clients should write instead"`

	Handover Handover `json:"handover,omitzero" doc:"Absent unless a planned switch has chosen a standby"`
}

// Refusal returns the error for a change, or nil if there is no order.
func (r ReadOnly) Refusal() *code.Error {
	switch {
	case r.Version == 0:
		return nil
	case r.NewSite == "":
		return code.New(code.ReadOnly, "an operator has made this site read-only").Retry(time.Second)
	}
	return code.New(code.ReadOnly, "this site is read-only: the new site is %s", r.NewSite).Retry(time.Second)
}

// ReadOnlyRequest is the request body that begins the read-only mode.
type ReadOnlyRequest struct {
	NewSite string `json:"new_site,omitempty" maxLength:"300" doc:"Text for refusals, such as an address. If omitted, an earlier one stays"`
}

// maxNewSite is the greatest length of a new site, in characters.
const maxNewSite = 300

// Validate returns [code.BadRequest] if the control plane would refuse the request.
func (r ReadOnlyRequest) Validate() error {
	switch {
	case utf8.RuneCountInString(r.NewSite) > maxNewSite:
		return code.New(code.BadRequest, "the new site has more than %d characters", maxNewSite)
	case strings.ContainsFunc(r.NewSite, func(r rune) bool { return !unicode.IsPrint(r) }): // it ends up in clients' logs
		return code.New(code.BadRequest, "the new site %q has an unprintable character", r.NewSite)
	}
	return nil
}

// ReadOnlyStatus is the progress of the read-only mode.
type ReadOnlyStatus struct {
	Enabled bool `json:"enabled"`
	ReadOnly
	// Complete means that a high-water mark which a shard's leader reports from now on covers every change
	// that the shard has acknowledged, or ever will under this Version.
	Complete bool     `json:"complete" doc:"Every broker has stored the mode, and has committed all that it had accepted"`
	Pending  []string `json:"pending,omitempty" doc:"The brokers that may still acknowledge changes, each with the reason"`
}

// SetReadOnly durably orders the node or cluster to refuse changes. It does not wait for the
// brokers; see [Client.AwaitReadOnly]. The call is idempotent,
// and for operators only.
func (c *Client) SetReadOnly(ctx context.Context, newSite string) (ReadOnlyStatus, error) {
	return fetch[ReadOnlyStatus](ctx, c, http.MethodPut, ReadOnlyPath, 0, ReadOnlyRequest{NewSite: newSite})
}

// ReadOnly returns the progress of the read-only mode. It never uses an outdated catalog.
func (c *Client) ReadOnly(ctx context.Context) (ReadOnlyStatus, error) {
	return fetch[ReadOnlyStatus](ctx, c, http.MethodGet, ReadOnlyPath, 0, nil)
}

// AwaitReadOnly waits until the mode is [ReadOnlyStatus.Complete]. If it is not enabled, the error is
// [code.Conflict]. If ctx ends first, AwaitReadOnly returns the latest status and a [code.Timeout] that
// names the pending brokers.
func (c *Client) AwaitReadOnly(ctx context.Context) (latest ReadOnlyStatus, _ error) {
	cause := "the control plane has not responded"
	for ctx.Err() == nil {
		status, err := c.ReadOnly(ctx)
		switch {
		case err == nil && !status.Enabled:
			return status, code.New(code.Conflict, "the site is not read-only: run `margay read-only on`")
		case err == nil && status.Complete:
			return status, nil
		case err == nil:
			latest, cause = status, strings.Join(status.Pending, "; ")
		case code.From(err).Class == code.ClassFatal:
			return latest, err
		case ctx.Err() == nil:
			cause = code.From(err).Message
		}
		wait.Sleep(ctx, readOnlyPoll)
	}
	return latest, code.New(code.From(ctx.Err()).Code, "the site may still accept writes: %s", cause)
}

// LiftReadOnly ends the read-only mode and any [Handover]. The call is idempotent, and for operators only.
func (c *Client) LiftReadOnly(ctx context.Context) error {
	return c.do(ctx, http.MethodDelete, ReadOnlyPath, "", nil, nil)
}

// TimeQuery is a search for a record of one shard by its timestamp. Timestamps may be in any order.
type TimeQuery struct {
	// Millis selects the first record whose timestamp is at least this, in Unix milliseconds.
	Millis int64
	// Largest selects, among those, the first one with the greatest timestamp instead.
	Largest bool
}

// TimeMatch is the record that a [TimeQuery] selects.
type TimeMatch struct {
	Offset uint64
	Millis int64 // its timestamp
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

	Lost uint64 `json:"lost,omitempty" doc:"Records of a stream that retention or a trim has deleted before they were read"`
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
	Warning  string    `json:"warning,omitempty" doc:"Why the schedule may not do what its author meant: a doubtful cron expression, or a key that no group selects"`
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
func (c *Client) Schedules(ctx context.Context, tenant, namespace, cursor string) (SchedulePage, error) {
	path := "/v1/tenants/" + url.PathEscape(tenant) + "/namespaces/" + url.PathEscape(namespace) + "/schedules"
	return fetch[SchedulePage](ctx, c, http.MethodGet, path+"?limit=1000&cursor="+url.QueryEscape(cursor), 0, nil)
}
