// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"slices"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/client"
	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/manifest"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
	"margay.dev/wire/wait"
)

// DataPlane connects the API to the brokers, for the state that they keep outside the catalog. It also
// supplies what only other modules know, such as the state of Kafka clients.
type DataPlane interface {
	// Connect returns a client that presents b.Token. The caller must close it.
	Connect(ctx context.Context, b Brokers, opts ...client.Option) (*client.Client, error)
	// Seeds returns the addresses at which Connect dials the brokers.
	Seeds(nodes []control.NodeDocument) []string
	// Share is like Connect, but requests with the same b.LogState get the same client. The caller must call
	// release once, instead of closing it. With keep, the client may stay open for a further request.
	Share(ctx context.Context, b Brokers) (c *client.Client, release func(keep bool), err error)
	// WithLane lets f send requests to one broker, on a connection of its own.
	WithLane(ctx context.Context, n control.NodeDocument, token string, f func(BrokerCall) error) error
	// OpenKafkaGroups reaches the state of Kafka clients.
	OpenKafkaGroups(b Brokers) KafkaGroups
	SchemaPlane
	// ScheduleRules returns the brokers' rules for schedules, which a manifest is checked against.
	ScheduleRules() manifest.ScheduleRules
}

// BrokerCall sends one request to a broker, and reads its response.
type BrokerCall func(request, response wire.Frame) error

// Brokers lists the brokers' addresses in order of name, with a token for one request to them.
type Brokers struct {
	Nodes []control.NodeDocument
	Token string
	// LogState identifies the log of a Share call, and the version of its settings. Concurrent calls
	// with the same value may share connections. If it is empty, they may not.
	LogState string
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
	a.kafka = kafkaRoutes{d}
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

// withClient is like withGrants, but gives f a client of its own. The handler must have checked that the
// caller may do what f does, because the brokers check only the grants.
func (d dataRoutes) withClient(ctx context.Context, grants []token.Grant, f func(context.Context, *client.Client) error) error {
	return d.withGrants(ctx, grants, func(ctx context.Context, b Brokers) error {
		c, err := d.cfg.DataPlane.Connect(ctx, b)
		if err != nil {
			return err
		}
		defer c.Close()
		return f(ctx, c)
	})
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

// openLog is the log in a request's path, with a client that may manage it.
type openLog struct {
	client *client.Client
	name   string // full name
}

func (l openLog) queue() *client.Queue            { return l.client.Queue(l.name) }
func (l openLog) group(name string) *client.Group { return l.queue().Group(name) }

// registerOnLog registers an operation on the groups or cursors of the log in its path.
func registerOnLog[In, Out any, P namesLog[In]](d dataRoutes, op huma.Operation, handle func(context.Context, openLog, *In) (*Out, error)) {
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
			c, release, err := d.cfg.DataPlane.Share(ctx, b)
			if err != nil {
				return err
			}
			// The other replicas of an application are about to declare the same group.
			defer func() { release(err == nil && op.OperationID == createGroupID) }()
			out, err = handle(ctx, openLog{c, log}, in)
			return err
		})
		return out, err
	})
}
