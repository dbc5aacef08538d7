// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"net/http"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/wire/control"
)

const (
	// features names what not all releases have. The gateway's reference defines each. Never remove one.
	features = "sequences,jobs,schedules,fences,expiry,commands,at,ids,purge,ensure,all-schedules,dedup-key,calls," +
		"error-replies,reply-within,unbegun,keep-alive,starts,patch,initial-ttl,strict-starts,throttles,job-list"
)

type featureList struct {
	Features []string `json:"features" nullable:"false" doc:"Ignore the names that you do not know"`
}

// remotePlane is a control plane in other processes, which may be of an earlier release.
type remotePlane interface {
	Supports(ctx context.Context, feature string) bool
}

// featuresFor returns the features to list in a response. Clients ask for the list before a redrive or a
// discard, and repeat those only if it has commands. The control plane serves both, so it is asked too.
func featuresFor(r *http.Request, controlPlane http.Handler) string {
	if r.URL.Path != control.FeaturesPath {
		return features
	}
	if remote, ok := controlPlane.(remotePlane); ok && !remote.Supports(r.Context(), control.FeatureCommands) {
		return strings.Replace(features, ","+control.FeatureCommands, "", 1)
	}
	return features
}

// registerFeatures adds the only route that needs neither a credential nor a log.
func (g *Gateway) registerFeatures() {
	g.api.OpenAPI().AddOperation(&huma.Operation{
		OperationID: "list-features", Method: http.MethodGet, Path: control.FeaturesPath, Tags: []string{"records"},
		Summary: "List what this gateway supports", Security: []map[string][]string{{}},
		Extensions: map[string]any{"x-permission": "none"},
		Responses:  map[string]*huma.Response{"200": {Description: "OK", Content: g.content(bodies{jsonType: featureList{}})}},
	})
	g.router.Get(control.FeaturesPath, func(w http.ResponseWriter, r *http.Request) {
		listed := w.Header().Get(control.FeaturesHeader)
		_ = callOf(r.Context()).ok(featureList{strings.Split(listed, ",")}) // the list always encodes
	})
}
