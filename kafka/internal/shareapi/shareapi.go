// SPDX-License-Identifier: Apache-2.0

// Package shareapi serves the requests about Kafka's share groups, other than those of their sessions. It
// creates, changes and deletes their queue groups with the user's own token. Package sharegroup has the rules.
//
// A heartbeat assigns a partition only once its shard has the queue group, so a session never creates one.
package shareapi

import (
	"context"
	"sync"
	"time"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/coordinator"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupshards"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/sharegroup"
	"margay.dev/kafka/internal/txnservice"
	"margay.dev/kafka/internal/user"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

// Config configures a [Service].
type Config struct {
	Catalog *catalog.Catalog
	Groups  *groupshards.Shards
	// Calls carries the requests about configs, which clients send to any broker, to the coordinators.
	Calls  *txnservice.Service
	Report protocol.Report
	// SessionTimeout is how long a member may go without a heartbeat.
	SessionTimeout time.Duration
	// DialBroker is that of kafka.Groups.
	DialBroker func(ctx context.Context, address string) (session.Conn, error)
}

// Service is what the handlers of all connections share.
type Service struct {
	Config

	mu    sync.Mutex
	locks map[groupstore.Name]*groupLock // those that a request holds or waits for
}

// New returns a service, and makes it the receiver of other brokers' calls about share groups.
func New(cfg Config) *Service {
	s := &Service{Config: cfg, locks: map[groupstore.Name]*groupLock{}}
	cfg.Calls.HandleShareCalls(s.serveCall)
	return s
}

// Handler serves one user.
type Handler struct {
	*Service
	user *user.User
	// clusterToken returns a token of the user that other brokers accept.
	clusterToken func(context.Context) (string, error)
	// start runs a function on a goroutine that the connection waits for.
	start func(func())

	// Only heartbeats use these fields, one at a time.
	preparing *preparation // nil if none has been started since the last one was seen to end
	unchecked memberName   // has joined, and its queue groups have not been found to exist since
}

// NewHandler returns the handler of one connection.
func (s *Service) NewHandler(u *user.User, clusterToken func(context.Context) (string, error), start func(func())) *Handler {
	return &Handler{Service: s, user: u, clusterToken: clusterToken, start: start}
}

// adminActions returns the actions of which any one allows the requests of administrators.
func adminActions() []token.Action { return []token.Action{token.Consume, token.Manage} }

// coordinated is a share group whose coordinator runs on this broker. The group need not exist.
type coordinated struct {
	shard *coordinator.Shard
	name  groupstore.Name
}

func (s *Service) coordinate(ctx context.Context, n groupstore.Name) (coordinated, *errcode.Error) {
	shard, failure := s.Groups.Coordinator(ctx, n.Shard())
	if failure != errcode.None {
		return coordinated{}, errcode.New(failure, "this broker does not coordinate the group")
	}
	return coordinated{shard, n}, nil
}

// administer returns a group for the request of an administrator, with its stored form. That is nil if the
// group does not exist.
func (h *Handler) administer(ctx context.Context, id string) (coordinated, *group.Share, *errcode.Error) {
	name, refusal := h.user.GroupName(id, adminActions()...)
	if refusal != nil {
		return coordinated{}, nil, refusal
	}
	g, refusal := h.coordinate(ctx, name)
	if refusal != nil {
		return g, nil, refusal
	}
	stored, refusal := g.read(ctx)
	if refusal != nil && refusal.Code == errcode.InconsistentGroupProtocol {
		refusal = errcode.New(errcode.GroupIDNotFound, "the group is a consumer group, not a share group") // as in Kafka
	}
	return g, stored, refusal
}

// read returns the group's stored form, or nil if it does not exist.
func (g coordinated) read(ctx context.Context) (*group.Share, *errcode.Error) {
	return coordinator.ReadShare(ctx, g.shard, g.name, storedForm)
}

func storedForm(g *sharegroup.Group) *group.Share {
	if !g.Exists() {
		return nil
	}
	return g.Current().Share
}

func (g coordinated) change(ctx context.Context, change func(*sharegroup.Group) *errcode.Error) *errcode.Error {
	_, refusal := coordinator.ChangeShare(ctx, g.shard, g.name, func(g *sharegroup.Group) (struct{}, *errcode.Error) {
		return struct{}{}, change(g)
	})
	return refusal
}

// isPassing reports whether the same request may succeed later.
func isPassing(refusal *errcode.Error) bool {
	return refusal.Code == errcode.NotCoordinator || refusal.Code == errcode.CoordinatorNotAvailable || refusal.Retriable()
}

// groupLock orders the requests that create, move or delete the queue groups of one share group.
type groupLock struct {
	held  chan struct{}
	users int // guarded by Service.mu
}

// lock waits for a group's lock. Unless it fails, the caller must call unlock.
func (s *Service) lock(ctx context.Context, n groupstore.Name) (unlock func(), _ *errcode.Error) {
	l := s.countUser(n, 1)
	select {
	case l.held <- struct{}{}:
		return func() {
			<-l.held
			s.countUser(n, -1)
		}, nil
	case <-ctx.Done():
		s.countUser(n, -1)
		return nil, errcode.New(errcode.CoordinatorNotAvailable, "another request is still changing the group")
	}
}

func (s *Service) countUser(n groupstore.Name, delta int) *groupLock {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.locks[n]
	if l == nil {
		l = &groupLock{held: make(chan struct{}, 1)}
		s.locks[n] = l
	}
	l.users += delta
	if l.users == 0 {
		delete(s.locks, n)
	}
	return l
}
