// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

type compactInput struct {
	LogInput
	Body *control.CompactRequest
}

func (d dataRoutes) registerCompaction() {
	op := logOperation("compact", token.Manage)("compact-log", http.MethodPost, "", "Erase the deleted data of a cache or a queue from the disks")
	op.Description = "Returns the progress within a few seconds. While the state is running or waiting, repeat the request with its id."
	huma.Register(d.huma, d.operation(op), d.compact)
}

func (d dataRoutes) compact(ctx context.Context, in *compactInput) (*payload[control.Compaction], error) {
	name := in.key()
	if _, err := d.cfg.Cluster.LogState(ctx, name); err != nil { // the log must exist
		return nil, d.fail(ctx, err)
	}
	id := max(rand.Uint64(), 1)
	if in.Body != nil && in.Body.ID != "" {
		var err error
		id, err = strconv.ParseUint(in.Body.ID, 16, 64)
		if err != nil || id == 0 {
			return nil, d.fail(ctx, code.New(code.BadRequest, "id %.40q is not that of a compaction: leave it out to begin one", in.Body.ID))
		}
	}
	log := control.FullName(name.Tenant, name.Namespace, name.Name)
	var out payload[control.Compaction]
	err := d.withBrokers(ctx, token.Grant{Actions: []token.Action{token.Manage}, Resource: log}, func(ctx context.Context, b Brokers) (err error) {
		out.Body, err = d.cfg.DataPlane.Compact(ctx, b, log, id)
		return err
	})
	out.Body.ID = fmt.Sprintf("%016x", id)
	return &out, err
}
