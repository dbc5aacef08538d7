// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"net/http"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/wire/control"
)

// maxWarnings bounds [control.Status.Warnings].
const maxWarnings = 100

type statusOutput struct {
	Body control.Status
}

func (a *API) registerStatus() {
	if a.cfg.Status == nil {
		return
	}
	huma.Register(a.huma, a.operation(huma.Operation{
		OperationID: "get-status", Method: http.MethodGet, Path: control.StatusPath, Tags: []string{"node"},
		Summary: "Get the health of the node or cluster",
		Description: "Returns a verdict with its reasons, resource usage and cumulative counters. Also read warnings, which leave the " +
			"verdict alone: a dead control plane instance has the warning instance_down, and the state down in instances.",
	}), func(ctx context.Context, _ *struct{}) (*statusOutput, error) {
		status := a.cfg.Status()
		if a.cfg.Tenancy != nil {
			warnings := slices.Concat(status.Warnings, a.cfg.Tenancy.ExpiryWarnings(), a.schemaWarnings(ctx))
			status.Warnings = warnings[:min(len(warnings), maxWarnings)]
		}
		if a.cfg.Cluster != nil {
			a.cfg.Cluster.DescribeSite(&status, a.cfg.Wall())
		}
		return &statusOutput{Body: status}, nil
	})
}
