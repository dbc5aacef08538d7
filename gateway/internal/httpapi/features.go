// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"net/http"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/wire/control"
)

// features names what the gateway supports. The gateway's reference defines each.
const features = "sequences,jobs,schedules,fences,expiry,commands,at,ids,purge,ensure,all-schedules,dedup-key,calls," +
	"error-replies,reply-within,unbegun,keep-alive,starts,patch,initial-ttl,strict-starts,throttles,job-list"

type featureList struct {
	Features []string `json:"features" nullable:"false" doc:"Ignore the names that you do not know"`
}

// registerFeatures adds the only route that needs neither a credential nor a log.
func (g *Gateway) registerFeatures() {
	g.api.OpenAPI().AddOperation(&huma.Operation{
		OperationID: "list-features", Method: http.MethodGet, Path: control.FeaturesPath, Tags: []string{"records"},
		Summary: "List what this gateway supports", Security: []map[string][]string{{}},
		Extensions: map[string]any{"x-permission": "none"},
		Responses:  map[string]*huma.Response{"200": {Description: "OK", Content: g.content(bodies{jsonType: featureList{}})}},
	})
	g.router.Get(control.FeaturesPath, func(_ http.ResponseWriter, r *http.Request) {
		_ = callOf(r.Context()).ok(featureList{strings.Split(features, ",")}) // the list always encodes
	})
}
