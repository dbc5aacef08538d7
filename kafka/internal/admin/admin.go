// SPDX-License-Identifier: Apache-2.0

// Package admin serves the requests that create, change and delete topics, and describe their settings.
// Changes go to the control plane with the user's own key.
package admin

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/topicconfig"
	"margay.dev/kafka/internal/user"
	"margay.dev/router"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	// applyTimeout limits the wait for this broker to see a change that the control plane has made.
	applyTimeout = 3 * time.Second
	// minChangeTimeout is the least time that the control plane gets to change one topic.
	minChangeTimeout = 10 * time.Second
	// concurrentChanges limits the calls to the control plane that one request has in flight.
	concurrentChanges = 8
)

// Config configures a [Service]. Only CopyBytes, CheckFormat and PreviewFormat may be nil.
type Config struct {
	Catalog *catalog.Catalog
	Report  protocol.Report
	// MaxBatch is the broker's limit on a batch, in bytes.
	MaxBatch int
	// Dev is set in developer mode, where a topic gets fewer replicas if there are too few brokers.
	Dev bool
	// CreatesOnUse is set if Metadata requests create topics.
	CreatesOnUse bool
	// Partitions and Retention are the defaults of new topics.
	Partitions int
	Retention  time.Duration
	// ShardBytes returns the size of a shard that the broker leads, and CopyBytes those of all its
	// copies.
	ShardBytes func(context.Context, control.ShardRef) (int64, error)
	CopyBytes  func() map[control.ShardRef]int64
}

// Service is what the handlers of all connections share.
type Service struct {
	Config
	configs *topicconfig.Table
	stopped chan struct{} // closed by Stop
	// Stop abandons the changes that are in flight. Call it when the server shuts down.
	Stop func()
	// failedOnUse is when the control plane last failed to create a topic on use; nil if never.
	failedOnUse atomic.Pointer[time.Time]
}

// New returns a service.
func New(cfg Config) *Service {
	stopped := make(chan struct{})
	configs := topicconfig.NewTable(topicconfig.Broker{MaxBatch: cfg.MaxBatch, Retention: cfg.Retention, Dev: cfg.Dev})
	return &Service{Config: cfg, configs: configs, stopped: stopped, Stop: sync.OnceFunc(func() { close(stopped) })}
}

// Handler serves one user.
type Handler struct {
	*Service
	user   *user.User
	learn  func(topicName string, log batch.LogID) (replaced bool)
	groups GroupConfigs
}

// GroupConfigs serves a user's requests about the configs of groups.
type GroupConfigs interface {
	DescribeConfigs(ctx context.Context, group string) ([]topicconfig.Config, *errcode.Error)
	// AlterConfigs applies edits. If replace is set, configs without one return to their defaults.
	AlterConfigs(ctx context.Context, group string, edits []topicconfig.Edit, replace, validateOnly bool) *errcode.Error
}

// NewHandler returns the handler of one connection. learn is its fetch.Fetcher.Learn.
func (s *Service) NewHandler(u *user.User, learn func(topicName string, log batch.LogID) (replaced bool), groups GroupConfigs) *Handler {
	return &Handler{s, u, learn, groups}
}

// outlive returns a context that ends when the server shuts down, and not when the client leaves.
// Kafka completes an admin request whose client has stopped waiting. The caller must call release.
func (s *Service) outlive(ctx context.Context) (_ context.Context, release func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var watcher sync.WaitGroup
	watcher.Go(func() {
		select {
		case <-s.stopped:
			cancel()
		case <-ctx.Done():
		}
	})
	return ctx, func() {
		cancel()
		watcher.Wait()
	}
}

// changer changes topics through the control plane, with the user's own key.
type changer struct {
	*Handler
	plane *control.Client
}

// changeEach calls change for the entries 0 to n-1 of a request, several at once, and returns each
// one's refusal.
//
// The timeout applies to each entry. In Kafka, a request's timeout limits only the client's wait,
// and never decides which topics change. Once an entry gets no response in time, the remaining ones
// fail at once, so a control plane that hangs costs one timeout.
func (h *Handler) changeEach(ctx context.Context, n int, timeout time.Duration, change func(context.Context, changer, int) *errcode.Error) []*errcode.Error {
	refusals := make([]*errcode.Error, n)
	plane, err := h.user.ControlPlane()
	if err != nil {
		return slices.Repeat([]*errcode.Error{adminError(err)}, n)
	}
	defer plane.Close()
	ctx, abandon := context.WithCancel(ctx)
	defer abandon()
	var changes errgroup.Group
	changes.SetLimit(concurrentChanges)
	for i := range n {
		changes.Go(func() error {
			timed, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			refusals[i] = change(timed, changer{h, plane}, i)
			if refusals[i] != nil && timed.Err() != nil {
				abandon()
			}
			return nil
		})
	}
	_ = changes.Wait() // each entry has its own refusal
	return refusals
}

// changeTimeout returns the time for each topic of a request with the given timeout.
func changeTimeout(millis int32) time.Duration {
	return max(protocol.TimeoutOf(millis), minChangeTimeout)
}

// adminError translates the result of a call to the control plane, which may be nil.
func adminError(err error) *errcode.Error {
	if err == nil {
		return nil
	}
	e := code.From(err)
	out := &errcode.Error{Code: errcode.PolicyViolation, Message: e.Message}
	switch is := e.Code; {
	case is == code.AlreadyExists:
		out.Code = errcode.TopicAlreadyExists
	case is == code.NotFound:
		out.Code = errcode.UnknownTopicOrPartition
	case is == code.PermissionDenied, is == code.Unauthenticated:
		out.Code = errcode.TopicAuthorizationFailed
	case is == code.BadRequest:
		out.Code = errcode.InvalidConfig
	case is == code.Conflict, e.Class != code.ClassFatal && is != code.TooMany && is != code.ReadOnly:
		out.Code = errcode.RequestTimedOut
	}
	return out
}

func settingError(p control.Problem) *errcode.Error {
	switch p.Path {
	case "shards":
		return errcode.New(errcode.InvalidPartitions, "partitions: %s", p.Message)
	case "replicas":
		return errcode.New(errcode.InvalidReplicationFactor, "replication factor: %s", p.Message)
	}
	return errcode.New(errcode.InvalidConfig, "%s", p)
}

// firstOfEach returns the first entry with each key, and the keys that occur more than once.
func firstOfEach[T any, K comparable](entries []T, key func(T) K) (first []T, repeated map[K]bool) {
	repeated = map[K]bool{}
	for _, e := range entries {
		_, seen := repeated[key(e)]
		repeated[key(e)] = seen
		if !seen {
			first = append(first, e)
		}
	}
	return first, repeated
}

// awaitTopics waits briefly until this broker knows that the topics exist and have leaders, or that
// they are gone. The client's next request then sees the change.
func (h *Handler) awaitTopics(ctx context.Context, names []string, exist bool) {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	for _, name := range names {
		h.Catalog.AwaitRoutes(ctx, func() bool {
			l, found := h.Catalog.Routes().Load().ByName(h.user.FullName(name))
			return found == exist && (!found || !slices.ContainsFunc(l.Shards, func(s router.Shard) bool {
				return s.Leader == "" || (s.Leader == h.Catalog.Node() && s.Handle == nil)
			}))
		})
	}
}
