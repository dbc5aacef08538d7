// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/controlplane/internal/coordinator"
	"margay.dev/controlplane/internal/rotation"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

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
		return huma.Operation{
			OperationID: id, Method: method, Path: path, Summary: summary, Tags: []string{"cluster"},
			Description: procedureOf(id),
		}
	}
	nodes := op("list-nodes", http.MethodGet, "/v1/nodes", "List the brokers")
	nodes.Metadata = orBackup(nil)
	register(a, nodes, func(ctx context.Context, _ *struct{}) (*itemsOutput[control.NodeDocument], error) {
		return items(c.Nodes(ctx)), nil
	})
	node := op("get-node", http.MethodGet, "/v1/nodes/{node}", "Get a broker")
	node.Metadata = orBackup(nil)
	registerResult(a, node, a.getNode)
	seeds := op("list-seeds", http.MethodGet, "/v1/seeds", "List the addresses at which clients connect to a cluster")
	seeds.Metadata = anyToken() // brokers give the same list to every client
	register(a, seeds, func(ctx context.Context, _ *struct{}) (*itemsOutput[string], error) {
		var addresses []string
		for _, n := range c.Addresses(ctx) {
			if n.PeerAddress != "" { // a single node has no successor to look for
				addresses = append(addresses, n.Address)
			}
		}
		return items(addresses), nil
	})
	register(a, op("list-events", http.MethodGet, "/v1/events", "List the latest 1,000 events, oldest first"),
		func(ctx context.Context, in *eventsInput) (*itemsOutput[control.Event], error) {
			return items(c.Events(ctx, in.After)), nil
		})
	register(a, op("list-orphans", http.MethodGet, "/v1/orphans", "List logs that are on disk but not in the catalog"),
		func(ctx context.Context, _ *struct{}) (*itemsOutput[control.Orphan], error) {
			return items(c.Orphans(ctx)), nil
		})
	register(a, op("attach-orphan", http.MethodPost, "/v1/orphans/{id}/attach", "Add an orphaned log to the catalog"), a.attach)
	register(a, op("drop-orphan", http.MethodDelete, "/v1/orphans/{id}", "Delete the data of an orphaned log"), a.drop)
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
	register(a, shards, func(ctx context.Context, in *LogInput) (*itemsOutput[control.ShardDocument], error) {
		all, err := c.Shards(ctx, in.key())
		return items(all), err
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
		return nil, err
	}
	return &logOutput[control.LogDocument]{ETag: control.ETag(l.Version), Body: control.NewLogDocument(&l)}, nil
}

func (a *API) drop(ctx context.Context, in *dropInput) (*struct{}, error) {
	id, err := batch.ParseLogID(in.ID)
	if err != nil {
		return nil, code.New(code.BadRequest, "%w", err)
	}
	return nil, a.cfg.Cluster.Drop(ctx, id)
}

func (a *API) registerFormat(c *coordinator.Coordinator, op func(id, method, path, summary string) huma.Operation) {
	raise := op("raise-format", http.MethodPost, control.FormatRaisePath, "Raise the format version, which closes the way back to releases without it")
	registerResult(a, raise, func(ctx context.Context, in *payload[control.FormatRaiseRequest]) (control.StatusFormat, error) {
		of(ctx).note("version", fmt.Sprint(in.Body.Version))
		return c.RaiseFormat(ctx, in.Body.Version)
	})
}

func (a *API) registerStatus() {
	if a.cfg.Status == nil {
		return
	}
	register(a, huma.Operation{
		OperationID: "get-status", Method: http.MethodGet, Path: control.StatusPath, Tags: []string{"node"},
		Summary: "Get the health of the node or cluster",
		Description: "Returns a verdict with its reasons, resource usage and cumulative counters. Also read warnings, which leave the " +
			"verdict alone: a dead control plane instance has the warning instance_down, and the state down in instances.",
	}, func(ctx context.Context, _ *struct{}) (*payload[control.Status], error) {
		status := a.cfg.Status()
		if a.cfg.Tenancy != nil {
			warnings := slices.Concat(status.Warnings, a.cfg.Tenancy.ExpiryWarnings(), a.schemaWarnings(ctx))
			status.Warnings = brokerapi.LimitWarnings(warnings)
		}
		if a.cfg.Cluster != nil {
			a.cfg.Cluster.DescribeSite(&status, a.cfg.Wall())
		}
		return &payload[control.Status]{Body: status}, nil
	})
}

func (a *API) registerCA() {
	if a.cfg.Invitations == nil {
		return
	}
	type operation = func(*rotation.Service, context.Context) (control.CAStatus, error)
	add := func(r route, do operation) {
		r.tag = "cluster"
		serve(a, r, func(ctx context.Context, _ *struct{}) (*payload[control.CAStatus], error) {
			if r.method != http.MethodGet && !claimsOf(ctx).Allows(token.Any, control.BackupResource) {
				return nil, code.New(code.PermissionDenied, "a rotation of the CA requires all permissions on the cluster")
			}
			if a.cfg.Rotation == nil {
				return nil, code.New(code.Conflict, "only joined nodes rotate their CA: make this node a cluster with `margay node invite`, "+
					"or restore its backup with `margay restore --new-trust`")
			}
			return respond(do(a.cfg.Rotation, ctx))
		})
	}
	add(route{
		id: "get-ca", method: http.MethodGet, path: control.CAPath,
		summary: "Get the CA of joined nodes, and the progress of its rotation",
	}, (*rotation.Service).Status)
	add(route{
		id: "rotate-ca", method: http.MethodPost, path: control.CAPath + "/rotate",
		summary: "Trust a new CA in addition to the current one, replace the signing keys, and revoke all invitations",
	}, (*rotation.Service).Start)
	add(route{
		id: "finish-ca-rotation", method: http.MethodPost, path: control.CAPath + "/finish",
		summary: "Reissue the nodes' certificates from the new CA, and drop the old one",
	}, (*rotation.Service).Finish)
}

func (a *API) registerExport() {
	if a.cfg.Export == nil {
		return
	}
	register(a, huma.Operation{
		OperationID: "export-catalog", Method: http.MethodGet, Path: control.CatalogPath,
		Summary: "Export the catalog for a backup", Tags: []string{"cluster"}, Metadata: orBackup(nil),
	}, func(ctx context.Context, _ *struct{}) (*payload[control.CatalogExport], error) {
		claims := claimsOf(ctx)
		if !claims.Allows(token.Backup, control.BackupResource) {
			return nil, code.New(code.PermissionDenied, "a backup requires the grant backup, or all permissions on the cluster")
		}
		e, err := a.cfg.Export(ctx)
		if err != nil {
			return nil, err
		}
		if a.cfg.Tenancy != nil { // the only successful read that is audited
			a.cfg.Tenancy.Record(of(ctx).intent.Entry)
		}
		a.cfg.Logger.Info("catalog exported", "subject", claims.Subject, "peer", of(ctx).address)
		return &payload[control.CatalogExport]{e}, nil
	})
}

// registerIdentity serves an open route, so that a caller can ask before it sends a key to an address.
func (a *API) registerIdentity() {
	register(a, huma.Operation{
		OperationID: "get-identity", Method: http.MethodGet, Path: control.IdentityPath, Security: open(), Tags: []string{"cluster"},
		Summary: "Get what tells this cluster from others, and from its restored or promoted copies",
	}, func(context.Context, *struct{}) (*payload[control.ClusterIdentity], error) {
		return respond(a.cfg.Identity(), nil)
	})
}
