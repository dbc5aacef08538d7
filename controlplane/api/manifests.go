// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/client"
	"margay.dev/controlplane/internal/tenancy"
	"margay.dev/controlplane/manifest"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

type applyInput struct {
	DryRun   bool   `query:"dry_run" doc:"Only validate the manifest and return the diff"`
	Digest   string `query:"digest" doc:"Proceed only if the diff still has this digest, and consent to its losses"`
	Confirm  bool   `query:"confirm" doc:"Consent to the diff's losses. A body of the type application/json without groups and schedules needs no consent"`
	MoveKeys bool   `query:"move_keys" doc:"Consent to more shards for existing streams and queues, with the losses that move_keys of a log's update names"`
	// Body is only validated. The handler uses [request.manifest], which also knows the omitted settings.
	Body control.Manifest
}

func (a *API) registerManifest(kind, parent string, needs map[string]any) {
	serve(a, route{
		id: "export-" + kind, method: http.MethodGet, path: parent + "/export", tag: "manifests", needs: needs,
		summary: "Export the configuration of the " + kind + ". It contains no API keys, records, groups or schedules.",
	}, func(ctx context.Context, _ *struct{}) (*payload[control.Manifest], error) {
		return respond(a.cfg.Tenancy.Export(ctx, of(ctx).param("tenant")))
	})
	serve(a, route{
		id: "apply-" + kind, method: http.MethodPost, path: parent + "/apply", tag: "manifests", needs: needs, maxBody: maxManifest,
		summary: "Apply a manifest to the " + kind + ". Creates and updates, but never deletes. An invalid manifest changes nothing, " +
			"nor does one that omits a setting of an existing group, schedule, role, provider or quota. Groups and schedules need " +
			"the grants of their own operations.",
	}, func(ctx context.Context, in *applyInput) (*payload[control.Diff], error) {
		of(ctx).intent.Recorded.Store(true) // each change gets an entry of its own
		of(ctx).preview = in.DryRun
		diff, err := a.applyManifest(ctx, in)
		if err != nil {
			return nil, manifestFailure(err)
		}
		return respond(diff, nil)
	})
	file := &huma.Schema{Type: huma.TypeString, Format: "binary", Description: "A file for margay apply, in YAML or JSON"}
	a.huma.OpenAPI().Paths[parent+"/apply"].Post.RequestBody.Content[control.YAMLType] = &huma.MediaType{Schema: file}
}

func (a *API) applyManifest(ctx context.Context, in *applyInput) (control.Diff, error) {
	body := of(ctx).manifest
	if body.err != nil {
		return control.Diff{}, body.err
	}
	// Programs have always sent such bodies without consent, as they send a PATCH of a log.
	catalogOnly := body.isJSON && !body.file.NeedsBrokers()
	if catalogOnly && mayOmitSettings(of(ctx).header) {
		body.file.AllowOmissions()
	}
	plan, err := manifest.NewPlan(ctx, a.clusterOfCaller(ctx, in), body.file)
	switch {
	case err != nil:
		return control.Diff{}, err
	case in.Digest != "" && in.Digest != plan.Diff.Digest:
		return control.Diff{}, a.fail(ctx, tenancy.DiffChanged())
	case in.DryRun:
		return plan.Diff, nil
	}
	if err := checkScheduleGrants(claimsOf(ctx), plan.Schedules); err != nil {
		return control.Diff{}, err
	}
	return plan.Diff, plan.Apply(ctx, func(loss string) error {
		if loss == "" || in.Confirm || in.Digest != "" || catalogOnly {
			return nil
		}
		return code.New(code.BadRequest, "this permanently %s: to proceed, set confirm, or the digest of a dry run", loss)
	})
}

// checkScheduleGrants refuses schedules that the caller may not set. The brokers would do so only after the catalog
// has changed, and could call the queue missing, because the control plane's token belongs to no tenant.
func checkScheduleGrants(claims *token.Claims, changes []manifest.ScheduleChange) error {
	for i := range changes {
		x := &changes[i]
		if !claims.Allows(token.Manage, x.Queue) || !claims.AllowsKey(token.Publish, x.Queue, []byte(x.Schedule)) {
			return code.New(code.PermissionDenied, "%s schedule %s: this needs the grants manage and publish on its queue", x.Action, x.Name)
		}
	}
	return nil
}

// mayOmitSettings reports whether a manifest comes from a caller that cannot send an empty value, and so removes
// a setting by omitting it. This guards against mistakes only: the caller could also replace the resource.
func mayOmitSettings(h http.Header) bool {
	agent := h.Get("User-Agent")
	if strings.HasPrefix(agent, "margay/") { // `margay apply` compares the diff with its file, and then sends the digest
		return true
	}
	// The rest recognizes the Go client of release 0.14; delete it in the next release.
	if h.Get("Prefer") != "" {
		return false
	}
	unnamed := strings.HasPrefix(agent, "Go-http-client/") && h.Get("Accept") == jsonType+", "+control.ProblemType
	return unnamed || strings.HasPrefix(agent, "margay-go")
}

// manifestFailure converts an error of [API.applyManifest] to a response. Unlike [API.failure], it keeps the
// whole message, which names the step that has failed. The causes have already passed that method.
func manifestFailure(err error) *failure {
	if f, ok := errors.AsType[*failure](err); ok { // it comes from the catalog
		return f
	}
	cause := code.From(err)
	e := code.New(cause.Code, "%w", err).WithClass(cause.Class).Retry(cause.RetryAfter)
	special, ok := errors.AsType[*manifest.Error](err)
	switch {
	case !ok:
	case special.Kind == manifest.AppliedInPart:
		e = code.New(e.Code, "the manifest was applied in part: %w; remove the cause, and apply it again", err).WithClass(code.ClassUnknown)
	case special.Kind == manifest.OmitsSettings:
		e = code.New(code.BadRequest, "%w; %s", err, manifest.OmissionRemedy)
	default:
		e = code.New(code.BadRequest, "%w", err)
	}
	return &failure{doc: control.NewProblem(e, "")}
}

// clusterOfCaller lets a manifest do what the request's caller may do.
func (a *API) clusterOfCaller(ctx context.Context, in *applyInput) manifest.Cluster {
	claims := claimsOf(ctx)
	options := tenancy.ApplyOptions{Tenant: of(ctx).param("tenant"), Operator: claims.Operator(), MoveKeys: in.MoveKeys}
	return manifest.Cluster{
		Diff: func(ctx context.Context, m control.Manifest) (control.Diff, error) {
			dryRun := options
			dryRun.DryRun = true
			diff, err := a.cfg.Tenancy.Apply(ctx, &m, dryRun)
			if err != nil {
				return diff, a.fail(ctx, err)
			}
			diff.Warnings = a.manifestWarnings(ctx, &m)
			return diff, nil
		},
		Apply: func(ctx context.Context, m control.Manifest, planned control.Diff) error {
			options.Planned = planned.Changes
			if _, err := a.cfg.Tenancy.Apply(ctx, &m, options); err != nil {
				return a.fail(ctx, err)
			}
			return nil
		},
		Groups: func(l manifest.Log) manifest.Groups { return manifestGroups{a, l} },
		// With the caller's own grants, the brokers decide which schedules it may see and set.
		WithClient: func(ctx context.Context, f func(context.Context, *client.Client) error) error {
			return a.manifestStep(ctx, claims.Grants, f)
		},
		Timeout: maxBrokerTime,
	}
}

// manifestStep is like [dataRoutes.withClient], but returns errors with a code, which package manifest examines.
func (a *API) manifestStep(ctx context.Context, grants []token.Grant, f func(context.Context, *client.Client) error) error {
	if a.data.API == nil {
		return code.New(code.Unsupported, "this server cannot reach the brokers")
	}
	err := a.data.withClient(ctx, grants, func(ctx context.Context, c *client.Client) error {
		err := f(ctx, c)
		if cause := code.From(err); cause != nil { // the response would keep only the innermost message
			return code.New(cause.Code, "%w", err).WithClass(cause.Class)
		}
		return nil
	})
	if f, ok := errors.AsType[*failure](err); ok {
		return f.doc.Err()
	}
	return err
}

// manifestGroups implements [manifest.Groups], with the permission and the audit entries of the routes for groups.
type manifestGroups struct {
	api *API
	log manifest.Log
}

func (g manifestGroups) withQueue(ctx context.Context, f func(context.Context, *client.Queue) error) error {
	actions := []token.Action{token.Consume, token.Manage}
	if err := (permission{actions: actions}).check(claimsOf(ctx), g.log.Tenant, g.log.Namespace, g.log.Name); err != nil {
		return err
	}
	grants := []token.Grant{{Actions: actions, Resource: g.log.FullName()}}
	return g.api.manifestStep(ctx, grants, func(ctx context.Context, c *client.Client) error { return f(ctx, c.Queue(g.log.FullName())) })
}

func (g manifestGroups) List(ctx context.Context) (docs []control.GroupDocument, err error) {
	err = g.withQueue(ctx, func(ctx context.Context, q *client.Queue) error {
		all, err := q.Groups(ctx)
		for _, info := range all {
			docs = append(docs, GroupDocument(info))
		}
		return err
	})
	return docs, err
}

// Create returns no document, because a manifest needs none.
func (g manifestGroups) Create(ctx context.Context, spec control.GroupSpec) (control.GroupDocument, error) {
	return control.GroupDocument{}, g.withQueue(ctx, func(ctx context.Context, q *client.Queue) (err error) {
		cfg := client.GroupConfigOf(spec.Settings)
		if cfg.From, err = parsePosition(spec.From); err != nil {
			return err
		}
		created, err := q.Group(spec.Name).Declare(ctx, cfg)
		if created {
			g.record(ctx, createGroupID, spec.Name)
		}
		return err
	})
}

func (g manifestGroups) Update(ctx context.Context, group string, s control.GroupSettings) error {
	err := g.withQueue(ctx, func(ctx context.Context, q *client.Queue) error {
		return q.Group(group).Update(ctx, client.GroupConfigOf(s))
	})
	if err == nil {
		g.record(ctx, "set-group-settings", group+"/settings")
	}
	return err
}

// record adds the audit entry of a successful operation at a path below the log's groups.
func (g manifestGroups) record(ctx context.Context, operation, path string) {
	e := of(ctx).intent.Entry
	e.Action, e.Tenant = operation, g.log.Tenant
	e.Resource = fmt.Sprintf("/v1/tenants/%s/namespaces/%s/logs/%s/groups/%s", g.log.Tenant, g.log.Namespace, g.log.Name, path)
	g.api.cfg.Tenancy.Record(e)
}
