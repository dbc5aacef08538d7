// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"slices"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/controlplane/catalog"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
	"margay.dev/wire/wait"
)

// DataPlane reaches the state that brokers keep outside the catalog. The API authorizes each request
// before it calls a method.
type DataPlane interface {
	// OpenLog connects to the brokers for requests about the log with the given full name.
	OpenLog(ctx context.Context, b Brokers, log string) (LogReaders, error)
	// Connections returns a page of the connections that q selects.
	Connections(ctx context.Context, b Brokers, q ConnectionQuery) (control.ConnectionPage, error)
	// CloseConnection closes a connection of a tenant, or of any if it is empty. If it finds the
	// connection, it describes it, even with an error.
	CloseConnection(ctx context.Context, b Brokers, tenant, id string) (control.ConnectionDocument, error)
	// ReadSchedules fills in the result of each listing, with at most limit schedules.
	ReadSchedules(ctx context.Context, b Brokers, listings []ScheduleListing, limit int) error
	// Compact begins or continues the compaction with an id, and returns its progress within [brokerTimeout].
	Compact(ctx context.Context, b Brokers, log string, id uint64) (control.Compaction, error)
	// OpenKafkaGroups reaches the state of Kafka clients.
	OpenKafkaGroups(b Brokers) KafkaGroups
	SchemaPlane
}

// Brokers lists the brokers' addresses in order of name, with a token for one request to them.
type Brokers struct {
	Nodes []control.NodeDocument
	Token string
	// LogState identifies the log of an OpenLog call, and the version of its settings. Concurrent calls
	// with the same value may share connections. If it is empty, they may not.
	LogState string
}

// LogReaders manages the consumer groups and cursors of one log. See [control.Groups].
type LogReaders interface {
	Groups(ctx context.Context) ([]control.GroupDocument, error)
	Group(ctx context.Context, group string) (control.GroupDocument, error)
	CreateGroup(ctx context.Context, spec control.GroupSpec) error
	// CreatedGroup reports whether CreateGroup has created the group, and not found it.
	CreatedGroup() bool
	UpdateGroup(ctx context.Context, group string, s control.GroupSettings) error
	DeleteGroup(ctx context.Context, group string) error
	PauseGroup(ctx context.Context, group string) error
	ResumeGroup(ctx context.Context, group string) error
	ResetGroup(ctx context.Context, group string) error
	SeekGroup(ctx context.Context, group, to string) error
	DeadLetters(ctx context.Context, group, after string, limit int) (control.Page[control.DeadLetter], error)
	Redrive(ctx context.Context, group string, r control.Redrive) (uint64, error)
	Discard(ctx context.Context, group string, s control.DeadLetterSelection) (uint64, error)
	Cursors(ctx context.Context) ([]control.CursorDocument, error)
	DeleteCursor(ctx context.Context, cursor string) error
	Close()
}

const (
	// brokerTimeout bounds a request that goes to the brokers, including its wait for a permit. It is
	// below [control.DefaultTimeout], so that the caller learns the cause. Progress restarts it.
	brokerTimeout = 4 * time.Second
	// maxBrokerTime bounds such a request in total, below the server's write timeout.
	maxBrokerTime = 50 * time.Second
	// maxBrokerRequests is the number of such requests that run concurrently.
	maxBrokerRequests = 32
	// brokerTokenLife allows for clocks that differ.
	brokerTokenLife = 5 * time.Minute
)

// dataRoutes serves the operations that need the brokers.
type dataRoutes struct {
	*API
	permits chan struct{}
}

func (a *API) registerDataPlane() {
	if a.cfg.DataPlane == nil || a.cfg.Cluster == nil {
		return
	}
	d := dataRoutes{a, make(chan struct{}, maxBrokerRequests)}
	a.data = d
	d.registerGroups()
	d.registerDeadLetters()
	d.registerCursors()
	d.registerConnections()
	d.registerSchedules()
	d.registerCompaction()
	a.kafka = kafkaRoutes{d, a.cfg.DataPlane}
	a.kafka.register()
	a.kafka.registerTransactions()
	a.kafka.registerKeyPlacement()
}

// withBrokers calls f with a token for the grant, and converts its error to a response. The token
// belongs to no tenant, so it works even if the caller's tenant has no connections left.
func (d dataRoutes) withBrokers(ctx context.Context, grant token.Grant, f func(context.Context, Brokers) error) error {
	return d.withGrants(ctx, []token.Grant{grant}, f)
}

func (d dataRoutes) withGrants(ctx context.Context, grants []token.Grant, f func(context.Context, Brokers) error) error {
	ctx, cancel := context.WithTimeout(ctx, maxBrokerTime)
	defer cancel()
	ctx, stop := wait.WithStallTimeout(ctx, brokerTimeout)
	defer stop()
	select {
	case d.permits <- struct{}{}:
		defer func() { <-d.permits }()
	case <-ctx.Done():
		return d.fail(ctx, code.New(code.Overloaded, "too many requests are waiting for the brokers").Retry(time.Second))
	}
	var name string
	if slices.ContainsFunc(grants, func(g token.Grant) bool { return len(g.Keys) > 0 }) {
		name = claimsOf(ctx).Name // with such a grant, brokers let the caller create only groups of that name
	}
	tok, err := d.cfg.Issuer.IssueOnBehalf("control-plane", name, of(ctx).callerForBrokers(), grants, d.cfg.Wall().Add(brokerTokenLife))
	if err == nil {
		err = f(ctx, Brokers{Nodes: d.cfg.Cluster.Addresses(ctx), Token: tok})
	}
	switch e := code.From(err); {
	case e == nil:
		return nil
	case e.Code == code.Unauthenticated: // not the caller's credential
		return d.fail(ctx, code.New(code.Unavailable, "the control plane cannot authenticate with the brokers: %s", e.Message))
	case e.Code == code.OutcomeUnknown || e.Code == code.StorageFull: // fail would blame the catalog
		return &failure{doc: control.NewProblem(e, "")}
	}
	return d.fail(ctx, err)
}

// logOperation describes an operation below a log's path that requires any one of the actions.
func logOperation(tag string, actions ...token.Action) func(id, method, suffix, summary string) huma.Operation {
	return func(id, method, suffix, summary string) huma.Operation {
		return huma.Operation{
			OperationID: id, Method: method, Path: namespacePath + "/logs/{name}/" + tag + suffix, Summary: summary,
			Tags: []string{tag}, Metadata: onLog(actions...),
		}
	}
}

// namesLog is a pointer to an input that embeds [LogInput].
type namesLog[In any] interface {
	*In
	key() catalog.Name
}

// registerOnLog registers an operation on the readers of the log in its path.
func registerOnLog[In, Out any, P namesLog[In]](d dataRoutes, op huma.Operation, handle func(context.Context, LogReaders, *In) (*Out, error)) {
	someKeys := permissionOf(&op).someKeys
	huma.Register(d.huma, d.operation(withIdempotencyKey(op)), func(ctx context.Context, in *In) (out *Out, err error) {
		name := P(in).key()
		state, err := d.cfg.Cluster.LogState(ctx, name)
		if err != nil {
			return nil, d.fail(ctx, err)
		}
		if !of(ctx).mayShareConnections() {
			state = ""
		}
		log := control.FullName(name.Tenant, name.Namespace, name.Name)
		grant := token.Grant{Actions: []token.Action{token.Manage, token.Consume}, Resource: log}
		if claims := claimsOf(ctx); !claims.Allows(token.Manage, log) && !claims.Allows(token.Consume, log) {
			if keys := claims.ConsumeLimits(log); someKeys && keys != nil {
				grant = token.Grant{Actions: []token.Action{token.Consume}, Resource: log, Keys: keys}
				state = "" // requests with the same state share a connection, and so its token
			}
		}
		err = d.withBrokers(ctx, grant, func(ctx context.Context, b Brokers) error {
			b.LogState = state
			readers, err := d.cfg.DataPlane.OpenLog(ctx, b, log)
			if err != nil {
				return err
			}
			defer readers.Close()
			out, err = handle(ctx, readers, in)
			return err
		})
		return out, err
	})
}
