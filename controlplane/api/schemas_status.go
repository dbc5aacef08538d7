// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"margay.dev/client"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

const (
	// warningSchemaNamespace is the [control.StatusWarning.Name] for subjects in namespaces that the catalog lacks.
	warningSchemaNamespace = "schema_namespace"
	// schemaSurveyLife is how long the status reuses a reading of the registry's cache.
	schemaSurveyLife = 10 * time.Second
	// schemaSurveyTimeout is short, because the status matters most while brokers are down.
	schemaSurveyTimeout = time.Second
)

// schemaSurvey remembers which namespaces have subjects. It is safe for concurrent use.
type schemaSurvey struct {
	began      atomic.Pointer[time.Time] // start of the latest reading
	namespaces atomic.Pointer[[]string]  // result of the latest successful reading
}

// schemaWarnings names the namespaces that have subjects and do not exist. The registry accepts those, because a
// schema may precede the first log, but the name may also be a typing error.
func (a *API) schemaWarnings(ctx context.Context) []control.StatusWarning {
	missing := a.surveySchemas(ctx)
	a.cfg.Tenancy.Store.Cached(func(st *store.State) {
		missing = slices.DeleteFunc(missing, func(scope string) bool {
			tenant, namespace, _ := strings.Cut(scope, "/")
			return st.Namespaces.Has(tenant, namespace)
		})
	})
	if len(missing) == 0 {
		return nil
	}
	return []control.StatusWarning{{Name: warningSchemaNamespace, Reason: fmt.Sprintf(
		"the schema registry has subjects in namespaces that do not exist: %s; create each namespace, or correct its clients' login and "+
			"delete what `margay schema list --deleted --namespace NAME` shows", nameSome(missing))}}
}

// surveySchemas returns the namespaces with subjects. If the brokers do not respond, it returns the earlier result.
func (a *API) surveySchemas(ctx context.Context) []string {
	last := a.schemas.began.Load()
	due := last == nil || time.Since(*last) >= schemaSurveyLife
	if a.cfg.DataPlane != nil && due && a.schemas.began.CompareAndSwap(last, new(time.Now())) {
		a.readSchemaSurvey(ctx)
	}
	if known := a.schemas.namespaces.Load(); known != nil {
		return slices.Clone(*known)
	}
	return nil
}

func (a *API) readSchemaSurvey(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, schemaSurveyTimeout)
	defer cancel()
	if !a.hasRegistry(ctx) {
		return
	}
	// The status reports the cause of a failure by itself.
	_ = a.data.withClient(ctx, schemasGrant(token.Read), func(ctx context.Context, c *client.Client) error {
		used, err := a.cfg.DataPlane.NamespacesWithSubjects(ctx, c, "")
		if err == nil {
			a.schemas.namespaces.Store(&used)
		}
		return err
	})
}
