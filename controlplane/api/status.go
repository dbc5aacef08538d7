// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/wire/control"
)

type statusOutput struct {
	Body control.Status
}

func (a *API) registerStatus() {
	if a.cfg.Status == nil {
		return
	}
	huma.Register(a.huma, a.operation(huma.Operation{
		OperationID: "get-status", Method: http.MethodGet, Path: control.StatusPath, Tags: []string{"node"},
		Summary: "Get the health of the node or cluster", Description: "Returns a verdict with its reasons, resource usage and cumulative counters.",
	}), func(context.Context, *struct{}) (*statusOutput, error) {
		status := a.cfg.Status()
		if p, ok := a.cfg.Cluster.(primary); ok {
			p.DescribeSite(&status, a.cfg.Wall())
		}
		return &statusOutput{Body: status}, nil
	})
}
