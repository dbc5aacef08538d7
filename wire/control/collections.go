// SPDX-License-Identifier: Apache-2.0

package control

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"strconv"

	"margay.dev/wire/code"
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
	var d LogDocument
	return d, s.client.do(ctx, http.MethodPost, s.all(tenant, namespace), "", spec, &d)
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
	var d LogDocument
	return d, s.client.do(ctx, http.MethodGet, s.one(tenant, namespace, name), "", nil, &d)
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
	var p LogPage
	return p, s.client.do(ctx, http.MethodGet, path, "", nil, &p)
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
