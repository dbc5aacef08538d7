// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/http"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/wire/control"
)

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
