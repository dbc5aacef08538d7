// SPDX-License-Identifier: Apache-2.0

// Package margay adapts Margay to package load, using only the public Go and REST clients. Unless
// it is given an existing log, it creates one for the run and deletes it afterwards.
//
// This package is not an API: it changes freely between releases.
package margay

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/load"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// closeWithin bounds the cleanup after a run.
const closeWithin = 10 * time.Second

// Config selects the cluster and the kind of stream or cache to use.
type Config struct {
	// Context names brokers and control plane.
	Context control.Context
	// Address replaces the context's broker address, if set. Its scheme selects the transport.
	Address string
	// Token replaces the context's API key. May be empty.
	Token string
	// Stream names an existing stream or cache, whose settings are left unchanged. If empty, one is
	// created with the settings below and deleted afterwards.
	Stream string
	// Publishers is how many there will be, so that all shards get messages. Default 1.
	Publishers int
	// Connections that the publishers share, as those of one program do. 0: each has its own.
	Connections int
	Shards      int    // default 1
	Fsync       string // always (default), interval or never
	Storage     string // disk (default) or memory
	// Ack is the ack level of publishes: none, leader or quorum. If empty, the stream's rule
	// applies.
	Ack string
	// TTL of the values put; 0 for the cache's default.
	TTL time.Duration
	// OneAtATime publishes synchronously in the caller's goroutine, without futures. Use it with a
	// window of one message.
	OneAtATime bool
	// BufferBytes of each publisher's client. It must hold the messages in flight. Default: the client's.
	BufferBytes int64
	// Options for the clients, applied after all others.
	Options []client.Option
}

// System is a stream under load. A cache under load embeds it.
type System struct {
	cfg    Config
	preset string
	name   string // TENANT/NAMESPACE/NAME
	api    *control.Client
	own    control.LogDocument // to be deleted; its name is empty when there is none
	shards int
	hash   hashFunc // the log's partitioner
	fsync  string
	ack    client.AckLevel

	mu     sync.Mutex
	shared map[connection]*client.Client
}

// connection is one that several publishers, or several subscriptions, share.
type connection struct {
	publishing bool
	number     int
}

var _ load.System = (*System)(nil)

// Open creates or opens the stream.
func Open(ctx context.Context, cfg Config) (*System, error) {
	return open(ctx, cfg, control.PresetStream)
}

func open(ctx context.Context, cfg Config, preset string) (*System, error) {
	s := &System{cfg: cfg, preset: preset, shared: map[connection]*client.Client{}}
	i := slices.Index([]string{"", control.AckNone, control.AckLeader, control.AckQuorum}, cfg.Ack)
	if i < 0 {
		return nil, fmt.Errorf("ack %q: want none, leader or quorum", cfg.Ack)
	}
	s.ack = []client.AckLevel{client.AckDefault, client.AckNone, client.AckLeader, client.AckQuorum}[i]
	if cfg.Stream != "" {
		return s, s.find(ctx)
	}
	return s, s.create(ctx)
}

func (s *System) find(ctx context.Context) error {
	c, err := s.connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	info, err := c.Info(ctx, s.cfg.Stream)
	if err != nil {
		return err
	}
	s.name, s.shards = s.cfg.Stream, info.Shards
	s.hash = hashOf(info.Partitioner == wire.PartitionerMurmur2)
	return nil
}

func (s *System) connectAPI() (*control.Client, error) {
	cfg := s.cfg.Context.Client()
	cfg.Token = s.cfg.Token
	return control.NewClient(cfg)
}

func (s *System) create(ctx context.Context) error {
	api, err := s.connectAPI()
	if err != nil {
		return err
	}
	s.api, s.shards = api, max(1, s.cfg.Shards)
	spec := control.LogSpec{Name: "bench-" + randomName(), Shards: &s.shards}
	if s.cfg.Fsync != "" {
		spec.Fsync = &s.cfg.Fsync
	}
	if s.cfg.Storage != "" {
		spec.Storage = &s.cfg.Storage
	}
	tenant, namespace := s.cfg.Context.Tenant, s.cfg.Context.Namespace
	if tenant == "" {
		tenant, namespace = control.DefaultTenant, control.DefaultNamespace
	}
	if s.own, err = api.Logs(s.preset).Create(ctx, tenant, namespace, spec); err != nil {
		api.Close()
		return err
	}
	s.name, s.fsync = control.FullName(s.own.Tenant, s.own.Namespace, s.own.Name), s.own.Fsync
	s.hash = hashOf(s.own.Partitioner == control.PartitionerMurmur2)
	return nil
}

func randomName() string {
	var b [6]byte
	_, _ = rand.Read(b[:]) // never fails: the runtime ends the process when the system has no randomness
	return hex.EncodeToString(b[:])
}

// Stream returns the name of the stream in use.
func (s *System) Stream() string { return s.name }

// Shards returns the stream's number of shards.
func (s *System) Shards() int { return s.shards }

func (s *System) connect(ctx context.Context) (*client.Client, error) {
	where := s.cfg.Context
	if s.cfg.Token != "" {
		where.APIKey = "" // with both, the identity would be ambiguous
	}
	options := []client.Option{client.WithContext(where), client.WithAck(s.ack)}
	if s.cfg.Token != "" {
		options = append(options, client.WithToken(s.cfg.Token))
	}
	if s.cfg.BufferBytes > 0 {
		options = append(options, client.WithBufferBytes(s.cfg.BufferBytes))
	}
	return client.Internal.Connect(ctx, s.cfg.Address, append(options, s.cfg.Options...)...)
}

// Subscribe subscribes to all shards. A slow subscriber catches up and loses nothing.
func (s *System) Subscribe(ctx context.Context, o load.Subscription) (io.Closer, error) {
	c, err := s.sharedClient(ctx, connection{number: o.Connection})
	if err != nil {
		return nil, err
	}
	start := client.FromLatest()
	if o.Replay {
		start = client.FromEarliest()
	}
	sub, err := c.Subscribe(ctx, s.name, start, client.SkipLost()) // a stream in memory soon overtakes a reader
	if err != nil {
		return nil, err
	}
	return load.Go(ctx, func(ctx context.Context) { readRecords(ctx, sub, o) }), nil
}

// sharedClient is the client of a connection, which lives until Close.
func (s *System) sharedClient(ctx context.Context, k connection) (*client.Client, error) {
	s.mu.Lock()
	c := s.shared[k]
	s.mu.Unlock()
	if c != nil {
		return c, nil
	}
	c, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	first := s.shared[k]
	if first == nil {
		s.shared[k] = c
	}
	s.mu.Unlock()
	if first != nil { // another goroutine connected first
		c.Close()
		return first, nil
	}
	return c, nil
}

func readRecords(ctx context.Context, sub *client.Subscription, o load.Subscription) {
	defer sub.Close()
	for rec, err := range sub.Records(ctx) {
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			o.Fail(err)
			return
		case rec.Gap != nil:
			o.Fail(fmt.Errorf("the subscription to shard %d skipped offsets %d to %d: %v", rec.Shard, rec.Gap.From, rec.Gap.To, rec.Gap.Reason))
			return
		}
		o.Each(rec.Value)
	}
}

// Keep stops Close from deleting the stream. Use it if the node is gone.
func (s *System) Keep() { s.own = control.LogDocument{} }

// Close closes the clients, and deletes the stream if the run created it.
func (s *System) Close() error {
	s.mu.Lock()
	open := s.shared
	s.shared = map[connection]*client.Client{}
	s.mu.Unlock()
	for _, c := range open {
		c.Close()
	}
	if s.api == nil {
		return nil
	}
	defer s.api.Close()
	if s.own.Name == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeWithin)
	defer cancel()
	if err := s.api.Logs(s.preset).Delete(ctx, s.own.Tenant, s.own.Namespace, s.own.Name, 0); err != nil {
		return errors.Join(fmt.Errorf("could not delete the temporary %s %s", s.preset, s.name), err)
	}
	s.own = control.LogDocument{}
	return nil
}

// Deduplicated is a stream whose publishers give each record a new dedup id.
type Deduplicated struct{ *System }

// OpenDeduplicated is like [Open]. A stream that it creates has the window [load.DedupWindow].
func OpenDeduplicated(ctx context.Context, cfg Config) (Deduplicated, error) {
	s, err := Open(ctx, cfg)
	if err != nil || cfg.Stream != "" {
		return Deduplicated{s}, err
	}
	patch := control.LogPatch{DedupWindow: new(control.Duration(load.DedupWindow))}
	if _, err := s.api.Logs(s.preset).Update(ctx, s.own.Tenant, s.own.Namespace, s.own.Name, 0, patch); err != nil {
		return Deduplicated{}, errors.Join(err, s.Close())
	}
	return Deduplicated{s}, nil
}

// Publisher is like [System.Publisher].
func (s Deduplicated) Publisher(ctx context.Context, i int, done load.Done) (load.Publisher, error) {
	p, err := s.shardPublisher(ctx, i, done)
	if err != nil {
		return nil, err
	}
	p.dedupID = func(n int) string { return load.DedupID(i, n) }
	return p, nil
}

// The following checks keep a benchmark from deleting the data of a log that the user has named.

func (s *System) inUse(reason string) error {
	return code.New(code.Conflict, "%s %s is in use: %s; name an unused one, or none to get a temporary one", s.preset, s.name, reason)
}

// checkUnusedQueue returns an error if a named queue has or awaits messages of its own. The benchmark's group
// would ack them, and other groups would get the benchmark's.
func (s *System) checkUnusedQueue(ctx context.Context, c *client.Client) error {
	if s.cfg.Stream == "" {
		return nil
	}
	q := c.Queue(s.name)
	groups, err := q.Groups(ctx)
	if err != nil {
		return err
	}
	if len(groups) > 0 {
		return s.inUse(fmt.Sprintf("it has the group %s", groups[0].Name))
	}
	messages, err := q.Peek(ctx, 1)
	if err != nil {
		return err
	}
	if len(messages) > 0 {
		return s.inUse("it holds messages, which the benchmark would ack")
	}
	for schedule, err := range q.Schedules(ctx, "") {
		if err != nil {
			return err
		}
		return s.inUse(fmt.Sprintf("it has the schedule %s", schedule.Name))
	}
	return nil
}
