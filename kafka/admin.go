// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/topicconfig"
	"margay.dev/router"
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

// registerAdmin adds the requests that manage topics, configs and ACLs.
func registerAdmin(m map[int16]api) {
	register(m, 0, 7, mediumRequest, (*conn).createTopics)
	register(m, 0, 6, mediumRequest, (*conn).deleteTopics)
	register(m, 0, 3, mediumRequest, (*conn).createPartitions)
	register(m, 0, 4, mediumRequest, (*conn).describeConfigs)
	register(m, 0, 2, mediumRequest, (*conn).alterConfigs)
	register(m, 0, 1, mediumRequest, (*conn).incrementalAlterConfigs)
	register(m, 0, 4, mediumRequest, (*conn).describeLogDirs)
	register(m, 0, 3, smallRequest, (*conn).describeACLs)
	register(m, 0, 3, mediumRequest, (*conn).createACLs)
	register(m, 0, 3, mediumRequest, (*conn).deleteACLs)
}

// topicAdmin is a server's state for the requests that manage topics.
type topicAdmin struct {
	configs *topicconfig.Table
	stopped chan struct{} // closed by stop when the server shuts down
	stop    func()
	// failedOnUse is when the control plane last failed to create a topic on use; nil if never.
	failedOnUse atomic.Pointer[time.Time]
}

func newTopicAdmin(cfg *Config) *topicAdmin {
	stopped := make(chan struct{})
	broker := topicconfig.Broker{MaxBatch: cfg.Limits.Effective().Batch, Retention: cfg.Topics.Retention, Dev: cfg.DevKey != ""}
	return &topicAdmin{configs: topicconfig.NewTable(broker), stopped: stopped, stop: sync.OnceFunc(func() { close(stopped) })}
}

// outlive returns a context that ends when the server shuts down, and not when the client leaves.
// Kafka completes an admin request whose client has stopped waiting. The caller must call release.
func (t *topicAdmin) outlive(ctx context.Context) (_ context.Context, release func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var watcher sync.WaitGroup
	watcher.Go(func() {
		select {
		case <-t.stopped:
			cancel()
		case <-ctx.Done():
		}
	})
	return ctx, func() {
		cancel()
		watcher.Wait()
	}
}

// admin changes topics through the control plane, with the user's own key.
type admin struct {
	*conn
	plane *control.Client
}

// changeEach calls change for the entries 0 to n-1 of a request, several at once, and returns each
// one's refusal.
//
// The timeout applies to each entry. In Kafka, a request's timeout limits only the client's wait,
// and never decides which topics change. Once an entry gets no response in time, the remaining ones
// fail at once, so a control plane that hangs costs one timeout.
func (c *conn) changeEach(ctx context.Context, n int, timeout time.Duration, change func(context.Context, admin, int) *errcode.Error) []*errcode.Error {
	refusals := make([]*errcode.Error, n)
	plane, err := c.user.controlPlane()
	if err != nil {
		return slices.Repeat([]*errcode.Error{adminError(err)}, n)
	}
	defer plane.Close()
	ctx, abandon := context.WithCancel(ctx)
	defer abandon()
	run := func(i int) {
		timed, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		refusals[i] = change(timed, admin{c, plane}, i)
		if refusals[i] != nil && timed.Err() != nil {
			abandon()
		}
	}
	var workers sync.WaitGroup
	var taken atomic.Int64
	for range min(n, concurrentChanges) {
		workers.Go(func() {
			for i := int(taken.Add(1)); i <= n; i = int(taken.Add(1)) {
				run(i - 1)
			}
		})
	}
	workers.Wait()
	return refusals
}

// changeTimeout returns the time for each topic of a request with the given timeout.
func changeTimeout(millis int32) time.Duration { return max(timeoutOf(millis), minChangeTimeout) }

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
		// The listener has validated the settings, so the control plane does not know one of them.
		out.Code, out.Message = errcode.InvalidConfig, e.Message+"; "+upgradeAdvice
	case is == code.Conflict, e.Class != code.ClassFatal && is != code.TooMany:
		out.Code = errcode.RequestTimedOut
	}
	return out
}

const upgradeAdvice = "if the control plane is older than this broker, upgrade it first"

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
func (c *conn) awaitTopics(ctx context.Context, names []string, exist bool) {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	for _, name := range names {
		c.srv.awaitRoutes(ctx, func() bool {
			l, found := c.srv.cfg.Broker.Routes().Load().ByName(c.user.fullName(name))
			return found == exist && (!found || !slices.ContainsFunc(l.Shards, func(s router.Shard) bool {
				return s.Leader == "" || s.Leader == c.srv.cfg.Node && s.Handle == nil
			}))
		})
	}
}
