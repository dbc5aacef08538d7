// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"net/http"

	"margay.dev/controlplane/internal/coordinator"
	"margay.dev/wire/control"
)

// reportStandbyID is the id of the operation that standbys call every few seconds.
const reportStandbyID = "report-standby"

type historyInput struct {
	Version uint64 `query:"version" doc:"The version of an earlier head"`
	Tag     string `query:"tag" maxLength:"100" doc:"Its tag. Without one, the result is never forked"`
}

type standbyInput struct {
	MaxFormat control.Format `header:"Margay-Max-Format" minimum:"0" doc:"The highest format version that the standby supports; 9 if absent"`
	Body      control.StandbyReport
}

func (a *API) registerStandbys(p *coordinator.Coordinator) {
	const tag, one = "cluster", control.StandbysPath + "/{standby}"
	serve(a, route{
		id: "get-catalog-head", method: http.MethodGet, path: control.CatalogHeadPath, tag: tag, needs: orBackup(nil),
		summary: "Summarize the catalog, to learn whether it has changed",
	}, func(ctx context.Context, _ *struct{}) (*payload[control.CatalogHead], error) {
		return respond(p.CatalogHead(ctx))
	})
	serve(a, route{
		id: "get-catalog-history", method: http.MethodGet, path: control.CatalogHistoryPath, tag: tag, needs: orBackup(nil),
		summary: "Learn whether the catalog descends from an earlier head, and which logs it has deleted since",
	}, func(ctx context.Context, in *historyInput) (*payload[control.CatalogHistory], error) {
		return respond(p.CatalogHistory(ctx, in.Version, in.Tag))
	})
	serve(a, route{
		id: "list-standbys", method: http.MethodGet, path: control.StandbysPath, tag: tag, needs: orBackup(nil),
		summary: "List the standbys that have reported",
	}, func(ctx context.Context, _ *struct{}) (*itemsOutput[control.Standby], error) {
		all, err := p.Standbys(ctx, a.cfg.Wall())
		return items(all), err
	})
	serve(a, route{
		id: reportStandbyID, method: http.MethodPut, path: one, tag: tag, needs: orBackup(nil),
		summary: "Report a standby's lag and stopped shards",
	}, func(ctx context.Context, in *standbyInput) (*struct{}, error) {
		of(ctx).intent.Recorded.Store(true) // reports would displace the audit log's changes within days
		return nil, p.ReportStandby(ctx, of(ctx).param("standby"), in.Body, in.MaxFormat)
	})
	serve(a, route{
		id: "forget-standby", method: http.MethodDelete, path: one, tag: tag, summary: "Forget a standby that no longer runs",
	}, func(ctx context.Context, _ *struct{}) (*struct{}, error) {
		return nil, p.ForgetStandby(ctx, of(ctx).param("standby"))
	})
}

func (a *API) registerReadOnly(p *coordinator.Coordinator) {
	const tag, path = "cluster", control.ReadOnlyPath
	serve(a, route{
		id: "get-read-only", method: http.MethodGet, path: path, tag: tag, needs: orBackup(nil),
		summary: "Get the progress of the read-only mode",
	}, func(ctx context.Context, _ *struct{}) (*payload[control.ReadOnlyStatus], error) {
		return respond(p.ReadOnly(ctx))
	})
	serve(a, route{
		id: "set-read-only", method: http.MethodPut, path: path, tag: tag,
		summary: "Make the node or cluster read-only. Brokers may acknowledge writes until the mode is complete.",
	}, func(ctx context.Context, in *payload[control.ReadOnlyRequest]) (*payload[control.ReadOnlyStatus], error) {
		return respond(p.SetReadOnly(ctx, in.Body.NewSite))
	})
	serve(a, route{
		id: "hand-over", method: http.MethodPut, path: control.HandoverPath, tag: tag,
		summary: "Make the node or cluster read-only, and record the standby that takes over. A second standby is refused.",
	}, func(ctx context.Context, in *payload[control.HandoverRequest]) (*payload[control.ReadOnlyStatus], error) {
		return respond(p.HandOver(ctx, in.Body))
	})
	serve(a, route{
		id: "lift-read-only", method: http.MethodDelete, path: path, tag: tag, summary: "Accept changes again, and end any handover",
	}, func(ctx context.Context, _ *struct{}) (*struct{}, error) {
		return nil, p.LiftReadOnly(ctx)
	})
}
