// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/client"
	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/manifest"
	"margay.dev/wire"
	"margay.dev/wire/batch"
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
	permits      chan struct{}
	stallTimeout time.Duration // time that a request may pass without progress
}

func (a *API) registerDataPlane() {
	if a.cfg.DataPlane == nil || a.cfg.Cluster == nil {
		return
	}
	d := dataRoutes{a, make(chan struct{}, maxBrokerRequests), brokerTimeout}
	a.data = d
	d.registerGroups()
	d.registerDeadLetters()
	d.registerCursors()
	d.registerConnections()
	d.registerSchedules()
	d.registerCompaction()
	d.registerKeyDeletion()
	d.registerProcessors()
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
	ctx, stop := wait.WithStallTimeout(ctx, d.stallTimeout)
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
	register(d.API, withIdempotencyKey(op), func(ctx context.Context, in *In) (out *Out, err error) {
		name := P(in).key()
		state, err := d.cfg.Cluster.LogState(ctx, name)
		if err != nil {
			return nil, err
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

const (
	// compactWithin bounds one request. It is below [brokerTimeout], so that the caller gets the progress.
	compactWithin = 3500 * time.Millisecond
	// leadersWithin is the part of that in which the leaders are asked again.
	leadersWithin = 1500 * time.Millisecond
	compactPoll   = 50 * time.Millisecond
	// maxReasons bounds the shards that a response names.
	maxReasons = 10
)

type compactInput struct {
	LogInput
	Body *control.CompactRequest
}

func (d dataRoutes) registerCompaction() {
	op := logOperation("compact", token.Manage)("compact-log", http.MethodPost, "", "Erase the deleted data of a cache or a queue from the disks")
	op.Description = "Returns the progress within a few seconds. While the state is running or waiting, repeat the request with its id."
	register(d.API, op, d.compact)
}

func (d dataRoutes) compact(ctx context.Context, in *compactInput) (*payload[control.Compaction], error) {
	name := in.key()
	if _, err := d.cfg.Cluster.LogState(ctx, name); err != nil { // the log must exist
		return nil, err
	}
	id := max(rand.Uint64(), 1)
	if in.Body != nil && in.Body.ID != "" {
		var err error
		id, err = strconv.ParseUint(in.Body.ID, 16, 64)
		if err != nil || id == 0 {
			return nil, code.New(code.BadRequest, "id %.40q is not that of a compaction: leave it out to begin one", in.Body.ID)
		}
	}
	log := control.FullName(name.Tenant, name.Namespace, name.Name)
	var out payload[control.Compaction]
	err := d.withBrokers(ctx, token.Grant{Actions: []token.Action{token.Manage}, Resource: log}, func(ctx context.Context, b Brokers) (err error) {
		out.Body, err = d.advanceCompaction(ctx, b, log, id)
		return err
	})
	out.Body.ID = fmt.Sprintf("%016x", id)
	return &out, err
}

// advanceCompaction begins or continues the compaction with an id, and returns its progress. It takes two steps:
//
//  1. Each shard's leader compacts, and reports where its files then begin.
//  2. Each broker confirms that it has nothing older. That includes brokers without a replica, because a copy that
//     has moved away may still be on their disks. So a broker that is down, or too old to know the request, keeps
//     the state at "waiting".
func (d dataRoutes) advanceCompaction(ctx context.Context, b Brokers, log string, id uint64) (control.Compaction, error) {
	ctx, cancel := context.WithTimeout(ctx, compactWithin)
	defer cancel()
	logID, shards, err := d.compactLeaders(ctx, b, log, id)
	if err != nil {
		return control.Compaction{}, err
	}
	result := control.Compaction{State: control.CompactionRunning}
	for i, s := range shards {
		if s.Reason != "" && len(result.Reasons) < maxReasons {
			result.Reasons = append(result.Reasons, fmt.Sprintf("shard %d: %s", i, s.Reason))
		}
	}
	if hasState(shards, wire.CompactionRunning) {
		return result, nil
	}
	var extents []wire.CopyExtent
	for _, s := range shards {
		extents = append(extents, s.Extent)
		addKept(&result.Kept, s.Kept)
	}
	result.State = control.CompactionErased
	if hasState(shards, wire.CompactionHeld) {
		result.State = control.CompactionHeld
	}
	for i, erased := range d.eraseAll(ctx, b, logID, extents) {
		if erased.Pending != "" {
			result.State = control.CompactionWaiting
			result.Reasons = append(result.Reasons, fmt.Sprintf("broker %s: %s", b.Nodes[i].Name, erased.Pending))
		}
		if erased.Lost {
			result.Lost = append(result.Lost, b.Nodes[i].Name)
		}
	}
	return result, nil
}

func hasState(shards []wire.Compaction, state wire.CompactionState) bool {
	return slices.ContainsFunc(shards, func(s wire.Compaction) bool { return s.State == state })
}

// compactLeaders asks the leaders until all have ended, or for leadersWithin.
func (d dataRoutes) compactLeaders(ctx context.Context, b Brokers, log string, id uint64) (batch.LogID, []wire.Compaction, error) {
	c, err := d.cfg.DataPlane.Connect(ctx, b)
	if err != nil {
		return batch.LogID{}, nil, err
	}
	defer c.Close()
	for began := time.Now(); ; {
		logID, shards, err := client.Internal.Compact(ctx, c, log, id)
		if err != nil || !hasState(shards, wire.CompactionRunning) || time.Since(began) > leadersWithin {
			return logID, shards, err
		}
		if !wait.Sleep(ctx, compactPoll) {
			return logID, shards, nil
		}
	}
}

// eraseAll returns the response of each of b.Nodes. A failure becomes the response's Pending.
func (d dataRoutes) eraseAll(ctx context.Context, b Brokers, log batch.LogID, extents []wire.CopyExtent) []wire.Erased {
	responses := make([]wire.Erased, len(b.Nodes))
	var wg sync.WaitGroup
	for i, n := range b.Nodes {
		wg.Go(func() {
			request := &wire.Erase{Log: log, Broker: n.Name, Extents: extents}
			err := d.cfg.DataPlane.WithLane(ctx, n, b.Token, func(call BrokerCall) error { return call(request, &responses[i]) })
			if err != nil {
				responses[i] = wire.Erased{Pending: whyNotErased(code.From(err))}
			}
		})
	}
	wg.Wait()
	return responses
}

func whyNotErased(err *code.Error) string {
	switch err.Code {
	case code.BadRequest, code.NotFound, code.PermissionDenied:
		return err.Message
	default:
		// The cause is left out, because a caller takes a change of this text for progress.
		return "it is down or does not respond: start it, or remove it and wipe its disk"
	}
}

func addKept(sum *control.Kept, k wire.Kept) {
	sum.Records += k.Records
	sum.DeadLetters += k.DeadLetters
	sum.Replies += k.Replies
	sum.Tombstones += k.Tombstones
	sum.DedupIDs += k.DedupIDs
	sum.Schedules += k.Schedules
	sum.LastRecords += k.LastRecords
}

// withIdempotencyKey lets an operation that changes a group or a cursor take an Idempotency-Key, which
// reaches the shards through the context. It leaves other operations as they are.
func withIdempotencyKey(op huma.Operation) huma.Operation {
	const header = "Idempotency-Key"
	reachesShards := slices.Contains(op.Tags, "groups") || slices.Contains(op.Tags, "cursors")
	if op.Method == http.MethodGet || !reachesShards {
		return op
	}
	op.Parameters = append(op.Parameters, &huma.Param{
		Name: header, In: "header", Schema: &huma.Schema{Type: huma.TypeString},
		Description: "A repeat changes nothing and returns the first result; settings and positions are not compared",
	})
	op.Middlewares = append(op.Middlewares, func(ctx huma.Context, next func(huma.Context)) {
		next(huma.WithContext(ctx, control.WithIdempotencyKey(ctx.Context(), ctx.Header(header))))
	})
	return op
}
