// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"iter"
	"net"
	"time"

	"margay.dev/client/internal/contexts"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// Stream is a stream with all of its settings.
// Its fields:
//
//	go doc margay.dev/wire/control.LogDocument
type Stream = control.Stream

// StreamSpec describes a stream to create. A nil field takes its default, and [Client.EnsureStream]
// does not compare it. For example: StreamSpec{Name: "orders", Shards: new(4)}.
// Its fields:
//
//	go doc margay.dev/wire/control.LogSpec
type StreamSpec = control.StreamSpec

// StreamPatch lists the settings to change. Nil fields keep their values.
// Its fields:
//
//	go doc margay.dev/wire/control.LogPatch
type StreamPatch = control.StreamPatch

// Cache is a cache with all of its settings.
// Its fields:
//
//	go doc margay.dev/wire/control.LogDocument
type Cache = control.Cache

// CacheSpec describes a cache to create. Nil fields behave as in [StreamSpec].
// Its fields:
//
//	go doc margay.dev/wire/control.LogSpec
type CacheSpec = control.CacheSpec

// CachePatch lists the settings to change. Nil fields keep their values.
// Its fields:
//
//	go doc margay.dev/wire/control.LogPatch
type CachePatch = control.CachePatch

// Queue is a queue with all of its settings.
// Its fields:
//
//	go doc margay.dev/wire/control.LogDocument
type Queue = control.Queue

// QueueSpec describes a queue to create. Nil fields behave as in [StreamSpec].
// Its fields:
//
//	go doc margay.dev/wire/control.LogSpec
type QueueSpec = control.QueueSpec

// QueuePatch lists the settings to change. Nil fields keep their values.
// Its fields:
//
//	go doc margay.dev/wire/control.LogPatch
type QueuePatch = control.QueuePatch

// Duration is the type of duration settings: new(admin.Duration(30 * time.Minute)).
type Duration = control.Duration

// Config holds the control plane's address and the caller's credentials.
type Config struct {
	// HTTP is the base URL of the control plane. Separate several instances with commas.
	HTTP string
	// APIKey is exchanged for tokens as needed. If Token is set, it is used instead.
	APIKey, Token string
	// CA holds the PEM certificates that verify the control plane. The default is the system's.
	CA []byte
	// Tenant and Namespace complete short names. Both default to "default".
	Tenant, Namespace string
	// Timeout bounds each request. The default is [control.DefaultTimeout].
	Timeout time.Duration
	// Dial supplies the TCP connections, for example through a tunnel. By default the client dials directly.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Client manages the logs and tenants of one node or cluster. It is safe for concurrent use.
type Client struct {
	// Tenancy adds the methods for tenants, credentials, quotas, the audit log and manifests.
	// List them with: go doc margay.dev/wire/control.Tenancy
	control.Tenancy

	cfg  Config
	http *control.Client
}

// New returns a client. It does not connect.
func New(cfg Config) (*Client, error) {
	hc, err := control.NewClient(control.ClientConfig{
		Address: cfg.HTTP, CA: cfg.CA, APIKey: cfg.APIKey, Token: cfg.Token, Timeout: cfg.Timeout, UserAgent: "margay-go",
		Dial: cfg.Dial,
	})
	if err != nil {
		return nil, err
	}
	return &Client{Tenancy: hc.Tenancy(), cfg: cfg, http: hc}, nil
}

// FromContext returns a client with the addresses and credentials of a Margay context.
func FromContext(k control.Context) (*Client, error) {
	return New(Config{HTTP: k.ControlPlanes(), APIKey: k.APIKey, CA: []byte(k.CA), Tenant: k.Tenant, Namespace: k.Namespace})
}

// Named returns a client for a context file: NAME.yaml in margay/contexts of the user's configuration directory.
func Named(name string) (*Client, error) {
	k, err := contexts.Load(name)
	if err != nil {
		return nil, err
	}
	return FromContext(*k)
}

// Default returns a client for the context that the margay command would use: the name or file in
// MARGAY_CONTEXT, or else the current one.
func Default() (*Client, error) {
	k, err := contexts.Default()
	if err != nil {
		return nil, err
	}
	return FromContext(*k)
}

// Close drops idle connections.
func (c *Client) Close() { c.http.Close() }

// place splits a name, which may be short, "namespace/name" or in full. It resolves the real name of
// a Kafka topic to that of its log.
func (c *Client) place(name string) (tenant, namespace, base string, err error) {
	tenant, namespace, base, err = control.SplitName(control.StoredName(name), c.cfg.Tenant, c.cfg.Namespace)
	if err != nil {
		err = code.New(code.BadRequest, "%w", err)
	}
	return tenant, namespace, base, err
}

// EnsureStream creates the stream, or checks that the existing one has the settings given in spec.
// If they differ, it changes nothing and returns [code.Conflict] with the differences. It retries
// transient failures until ctx ends.
func (c *Client) EnsureStream(ctx context.Context, spec StreamSpec) (*Stream, error) {
	d, err := c.logs(control.PresetStream).ensure(ctx, control.LogSpec(spec))
	return (*Stream)(d), err
}

// SetStream creates the stream, or gives the existing one the settings of spec. Nil fields return to their
// defaults, except the shards, replicas, storage, keep, tiering, partitioner, unmatched and those of Kafka, which stay.
// A change that is impossible is [code.BadRequest]. It retries transient failures until ctx ends.
func (c *Client) SetStream(ctx context.Context, spec StreamSpec) (*Stream, error) {
	d, err := c.logs(control.PresetStream).set(ctx, control.LogSpec(spec))
	return (*Stream)(d), err
}

// CreateStream creates a stream. If one exists with the settings given in spec, it returns that. If the
// name is taken otherwise, it returns [code.AlreadyExists].
func (c *Client) CreateStream(ctx context.Context, spec StreamSpec) (*Stream, error) {
	d, err := c.logs(control.PresetStream).create(ctx, control.LogSpec(spec))
	return (*Stream)(d), err
}

// Stream returns the named stream, or [code.NotFound].
func (c *Client) Stream(ctx context.Context, name string) (*Stream, error) {
	d, err := c.logs(control.PresetStream).get(ctx, name)
	return (*Stream)(d), err
}

// Streams iterates over the streams of the client's namespace, in order of name. An error is the last element.
func (c *Client) Streams(ctx context.Context) iter.Seq2[Stream, error] {
	return func(yield func(Stream, error) bool) {
		c.logs(control.PresetStream).each(ctx, func(d control.LogDocument, err error) bool { return yield(Stream(d), err) })
	}
}

// UpdateStream applies the patch. If version is neither zero nor the stream's current Version, it
// returns [code.Conflict]. To add shards, set both Shards and MoveKeys, which consents to
// [control.LossOfGrowth].
func (c *Client) UpdateStream(ctx context.Context, name string, version uint64, patch StreamPatch) (*Stream, error) {
	d, err := c.logs(control.PresetStream).update(ctx, name, version, control.LogPatch(patch))
	return (*Stream)(d), err
}

// DeleteStream permanently deletes a stream and its records. It checks version as
// [Client.UpdateStream] does.
func (c *Client) DeleteStream(ctx context.Context, name string, version uint64) error {
	return c.logs(control.PresetStream).remove(ctx, name, version)
}

// EnsureCache is like [Client.EnsureStream] for a cache.
func (c *Client) EnsureCache(ctx context.Context, spec CacheSpec) (*Cache, error) {
	d, err := c.logs(control.PresetCache).ensure(ctx, control.LogSpec(spec))
	return (*Cache)(d), err
}

// SetCache is like [Client.SetStream] for a cache.
func (c *Client) SetCache(ctx context.Context, spec CacheSpec) (*Cache, error) {
	d, err := c.logs(control.PresetCache).set(ctx, control.LogSpec(spec))
	return (*Cache)(d), err
}

// CreateCache creates a cache. If one exists with the settings given in spec, it returns that. If the
// name is taken otherwise, it returns [code.AlreadyExists].
func (c *Client) CreateCache(ctx context.Context, spec CacheSpec) (*Cache, error) {
	d, err := c.logs(control.PresetCache).create(ctx, control.LogSpec(spec))
	return (*Cache)(d), err
}

// Cache returns the named cache, or [code.NotFound].
func (c *Client) Cache(ctx context.Context, name string) (*Cache, error) {
	d, err := c.logs(control.PresetCache).get(ctx, name)
	return (*Cache)(d), err
}

// Caches iterates over the caches of the client's namespace, in order of name. An error is the last element.
func (c *Client) Caches(ctx context.Context) iter.Seq2[Cache, error] {
	return func(yield func(Cache, error) bool) {
		c.logs(control.PresetCache).each(ctx, func(d control.LogDocument, err error) bool { return yield(Cache(d), err) })
	}
}

// UpdateCache applies the patch. If version is neither zero nor the cache's current Version, it
// returns [code.Conflict].
func (c *Client) UpdateCache(ctx context.Context, name string, version uint64, patch CachePatch) (*Cache, error) {
	d, err := c.logs(control.PresetCache).update(ctx, name, version, control.LogPatch(patch))
	return (*Cache)(d), err
}

// DeleteCache permanently deletes a cache and its records. It checks version as
// [Client.UpdateCache] does.
func (c *Client) DeleteCache(ctx context.Context, name string, version uint64) error {
	return c.logs(control.PresetCache).remove(ctx, name, version)
}

// EnsureQueue is like [Client.EnsureStream] for a queue.
func (c *Client) EnsureQueue(ctx context.Context, spec QueueSpec) (*Queue, error) {
	d, err := c.logs(control.PresetQueue).ensure(ctx, control.LogSpec(spec))
	return (*Queue)(d), err
}

// SetQueue is like [Client.SetStream] for a queue.
func (c *Client) SetQueue(ctx context.Context, spec QueueSpec) (*Queue, error) {
	d, err := c.logs(control.PresetQueue).set(ctx, control.LogSpec(spec))
	return (*Queue)(d), err
}

// CreateQueue creates a queue. If one exists with the settings given in spec, it returns that. If the
// name is taken otherwise, it returns [code.AlreadyExists].
func (c *Client) CreateQueue(ctx context.Context, spec QueueSpec) (*Queue, error) {
	d, err := c.logs(control.PresetQueue).create(ctx, control.LogSpec(spec))
	return (*Queue)(d), err
}

// Queue returns the named queue, or [code.NotFound].
func (c *Client) Queue(ctx context.Context, name string) (*Queue, error) {
	d, err := c.logs(control.PresetQueue).get(ctx, name)
	return (*Queue)(d), err
}

// Queues iterates over the queues of the client's namespace, in order of name. An error is the last element.
func (c *Client) Queues(ctx context.Context) iter.Seq2[Queue, error] {
	return func(yield func(Queue, error) bool) {
		c.logs(control.PresetQueue).each(ctx, func(d control.LogDocument, err error) bool { return yield(Queue(d), err) })
	}
}

// UpdateQueue applies the patch. If version is neither zero nor the queue's current Version, it
// returns [code.Conflict].
//
// To add shards, set both Shards and MoveKeys, which consents to [control.LossOfGrowth]. That needs format
// version 10. Clients wait while a new shard adopts the queue's groups.
func (c *Client) UpdateQueue(ctx context.Context, name string, version uint64, patch QueuePatch) (*Queue, error) {
	d, err := c.logs(control.PresetQueue).update(ctx, name, version, control.LogPatch(patch))
	return (*Queue)(d), err
}

// DeleteQueue permanently deletes a queue and its records. It checks version as
// [Client.UpdateQueue] does.
func (c *Client) DeleteQueue(ctx context.Context, name string, version uint64) error {
	return c.logs(control.PresetQueue).remove(ctx, name, version)
}

type (
	// ScopeSpec describes a tenant or a namespace to create.
	// Its fields:
	//
	//	go doc margay.dev/wire/control.ScopeSpec
	ScopeSpec = control.ScopeSpec
	// Grant allows actions on logs. [token.ParseGrant] reads one in the notation of the command line.
	// Its fields:
	//
	//	go doc margay.dev/wire/token.Grant
	Grant = token.Grant
	// RoleSpec is a named set of grants.
	// Its fields:
	//
	//	go doc margay.dev/wire/control.RoleSpec
	RoleSpec = control.RoleSpec
	// APIKeySpec describes an API key to create.
	// Its fields:
	//
	//	go doc margay.dev/wire/control.APIKeySpec
	APIKeySpec = control.APIKeySpec
	// ProviderSpec describes an OpenID Connect provider.
	// Its fields:
	//
	//	go doc margay.dev/wire/control.ProviderSpec
	ProviderSpec = control.ProviderSpec
	// Quota limits a tenant or a log.
	// Its fields:
	//
	//	go doc margay.dev/wire/control.Quota
	Quota = control.Quota
	// Manifest is the configuration of tenants, as exported and applied.
	// Its fields:
	//
	//	go doc margay.dev/wire/control.Manifest
	Manifest = control.Manifest
	// ApplyOptions qualify [control.Tenancy.ApplyFile], which applies the file of `margay apply`.
	ApplyOptions = control.ApplyOptions
)
