// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/history"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// Cluster describes the brokers and the shards on them.
type Cluster interface {
	Mover
	Overview
	primary
	measurer
	streamRecoverer
	Nodes(ctx context.Context) []control.NodeDocument
	// Addresses is like Nodes, with only the names and addresses. It is cheaper on a single node.
	Addresses(ctx context.Context) []control.NodeDocument
	Shards(ctx context.Context, log catalog.Name) ([]control.ShardDocument, error)
	Events(ctx context.Context, after uint64) []control.Event
	Orphans(ctx context.Context) []control.Orphan
	// Attach adds the orphan with l's ID to the catalog.
	Attach(ctx context.Context, l control.Log) (control.Log, error)
	// Drop deletes an orphan's data.
	Drop(ctx context.Context, id batch.LogID) error
	// LogState identifies a log and the version of its settings. It fails if the log does not exist.
	LogState(ctx context.Context, name catalog.Name) (string, error)
	// SampleLogs measures all logs for the history. The survey is nil unless there are many.
	SampleLogs(ctx context.Context) ([]history.Log, *catalog.Survey)
	// ConfirmCatalog ends the warning that the catalog was lost or rolled back.
	ConfirmCatalog(ctx context.Context) error
	RaiseFormat(ctx context.Context, version control.Format) (control.StatusFormat, error)
	// ClaimTier makes the cluster the owner of its brokers' store for tiered logs.
	ClaimTier(ctx context.Context, req control.TierClaimRequest) (control.TierClaim, error)
	// PruneTier lists or removes the unused objects in that store.
	PruneTier(ctx context.Context, req control.TierPruneRequest) (control.TierPrune, error)
}

type itemsOutput[T any] struct{ Body control.Items[T] }

func items[T any](all []T) *itemsOutput[T] {
	return &itemsOutput[T]{control.Items[T]{Items: append([]T{}, all...)}}
}

type eventsInput struct {
	After uint64 `query:"after" doc:"Return only events with a greater id"`
}

type dropInput struct {
	ID string `path:"id" doc:"Id of the orphaned log"`
}

type attachInput struct {
	ID   string `path:"id" doc:"Id of the orphaned log"`
	Body control.Attachment
}

func (a *API) registerCluster() {
	c := a.cfg.Cluster
	if c == nil {
		return
	}
	op := func(id, method, path, summary string) huma.Operation {
		return a.operation(huma.Operation{
			OperationID: id, Method: method, Path: path, Summary: summary, Tags: []string{"cluster"},
			Description: procedureOf(id),
		})
	}
	nodes := op("list-nodes", http.MethodGet, "/v1/nodes", "List the brokers")
	nodes.Metadata = orBackup(nil)
	huma.Register(a.huma, nodes, func(ctx context.Context, _ *struct{}) (*itemsOutput[control.NodeDocument], error) {
		return items(c.Nodes(ctx)), nil
	})
	node := op("get-node", http.MethodGet, "/v1/nodes/{node}", "Get a broker")
	node.Metadata = orBackup(nil)
	registerResult(a, node, a.getNode)
	seeds := op("list-seeds", http.MethodGet, "/v1/seeds", "List the addresses at which clients connect to a cluster")
	seeds.Metadata = anyToken() // brokers give the same list to every client
	huma.Register(a.huma, seeds, func(ctx context.Context, _ *struct{}) (*itemsOutput[string], error) {
		var addresses []string
		for _, n := range c.Addresses(ctx) {
			if n.PeerAddress != "" { // a single node has no successor to look for
				addresses = append(addresses, n.Address)
			}
		}
		return items(addresses), nil
	})
	huma.Register(a.huma, op("list-events", http.MethodGet, "/v1/events", "List the latest 1,000 events, oldest first"),
		func(ctx context.Context, in *eventsInput) (*itemsOutput[control.Event], error) {
			return items(c.Events(ctx, in.After)), nil
		})
	huma.Register(a.huma, op("list-orphans", http.MethodGet, "/v1/orphans", "List logs that are on disk but not in the catalog"),
		func(ctx context.Context, _ *struct{}) (*itemsOutput[control.Orphan], error) {
			return items(c.Orphans(ctx)), nil
		})
	huma.Register(a.huma, op("attach-orphan", http.MethodPost, "/v1/orphans/{id}/attach", "Add an orphaned log to the catalog"), a.attach)
	huma.Register(a.huma, op("drop-orphan", http.MethodDelete, "/v1/orphans/{id}", "Delete the data of an orphaned log"), a.drop)
	confirm := op("confirm-catalog", http.MethodPost, control.CatalogPath+"/confirm", "End the warning that the catalog was lost or rolled back")
	registerAction(a, confirm, func(ctx context.Context, _ *struct{}) error { return c.ConfirmCatalog(ctx) })
	claim := op("claim-tier", http.MethodPost, control.TierClaimPath, "Make the cluster the owner of the store for tiered streams")
	registerResult(a, claim, func(ctx context.Context, in *payload[control.TierClaimRequest]) (control.TierClaim, error) {
		return c.ClaimTier(ctx, in.Body)
	})
	a.registerTierPrune(c, op)
	a.registerMoves(c, op)
	a.registerRecovery(c, op)
	a.registerFormat(c, op)
	a.registerOverview(c)
	a.registerStandbys(c)
	a.registerReadOnly(c)

	shards := op("list-shards", http.MethodGet, namespacePath+"/logs/{name}/shards", "List the shards of a stream, cache or queue")
	shards.Metadata = orBackup(onLog(token.Manage))
	huma.Register(a.huma, shards, func(ctx context.Context, in *LogInput) (*itemsOutput[control.ShardDocument], error) {
		all, err := c.Shards(ctx, in.key())
		if err != nil {
			return nil, a.fail(ctx, err)
		}
		return items(all), nil
	})
}

func (a *API) getNode(ctx context.Context, in *nodeInput) (control.NodeDocument, error) {
	for _, n := range a.cfg.Cluster.Nodes(ctx) {
		if n.Name == in.Node {
			return n, nil
		}
	}
	return control.NodeDocument{}, code.New(code.NotFound, "no broker is named %.100q: GET /v1/nodes lists them", in.Node)
}

func (a *API) attach(ctx context.Context, in *attachInput) (*logOutput[control.LogDocument], error) {
	l, problems := in.Body.Spec.Log(in.Body.Preset, in.Body.Tenant, in.Body.Namespace)
	if len(problems) == 0 && in.Body.FirstShards != 0 {
		l.FirstShards = in.Body.FirstShards
		problems = l.Validate()
	}
	id, err := batch.ParseLogID(in.ID)
	switch {
	case err != nil:
		err = code.New(code.BadRequest, "%w", err)
	case len(problems) > 0:
		err = code.New(code.BadRequest, "invalid settings: %v", problems)
	case in.Body.Spec.Shards == nil || l.Storage != control.StorageDisk:
		err = code.New(code.BadRequest, "attaching requires the original number of shards and storage %q", control.StorageDisk)
	case l.Shards > 1 && in.Body.Spec.Partitioner == nil: // the shards do not store it, and a wrong one would move every key
		err = code.New(code.BadRequest, "attaching several shards requires the original partitioner (--partitioner): the defaults "+
			"are %s for a cache, and %s for other logs and for Kafka topics; the changelog says which default a log had before an upgrade",
			control.PartitionerXXH64, control.PartitionerMurmur2)
	default:
		l.ID, l.CreatedAt = id, a.cfg.Wall().UTC()
		l, err = a.cfg.Cluster.Attach(ctx, l)
	}
	if err != nil {
		return nil, a.fail(ctx, err)
	}
	return &logOutput[control.LogDocument]{ETag: control.ETag(l.Version), Body: control.NewLogDocument(&l)}, nil
}

func (a *API) drop(ctx context.Context, in *dropInput) (*struct{}, error) {
	id, err := batch.ParseLogID(in.ID)
	if err != nil {
		return nil, a.fail(ctx, code.New(code.BadRequest, "%w", err))
	}
	if err := a.cfg.Cluster.Drop(ctx, id); err != nil {
		return nil, a.fail(ctx, err)
	}
	return nil, nil
}
