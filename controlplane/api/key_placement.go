// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"net/http"

	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// KeyPlacer is the part of [KafkaGroups] that reaches the placement of a log's keys. log is a full
// name. See [control.Client.KeyPlacement] and [control.Client.SetKeyPlacement].
type KeyPlacer interface {
	KeyPlacement(ctx context.Context, log string) (control.KeyPlacement, error)
	SetKeyPlacement(ctx context.Context, log, keys string) (control.KeyPlacement, error)
}

type keyPlacementInput struct {
	LogInput
	Body control.KeyPlacementChange
}

func (k kafkaRoutes) registerKeyPlacement() {
	op := logOperation("key-placement", token.Manage)
	register(k.API, op("get-key-placement", http.MethodGet, "", "Search a log for keys outside their home shards"),
		func(ctx context.Context, in *LogInput) (*payload[control.KeyPlacement], error) {
			return k.onKeyPlacement(ctx, in, KeyPlacer.KeyPlacement)
		})
	register(k.API, op("set-key-placement", http.MethodPut, "", "Declare a log's keys scattered, or undo a wrong placement"),
		func(ctx context.Context, in *keyPlacementInput) (*payload[control.KeyPlacement], error) {
			return k.onKeyPlacement(ctx, &in.LogInput, func(p KeyPlacer, ctx context.Context, log string) (control.KeyPlacement, error) {
				return p.SetKeyPlacement(ctx, log, in.Body.Keys)
			})
		})
}

type keyPlacementCall func(p KeyPlacer, ctx context.Context, log string) (control.KeyPlacement, error)

func (k kafkaRoutes) onKeyPlacement(ctx context.Context, in *LogInput, call keyPlacementCall) (*payload[control.KeyPlacement], error) {
	name := in.key()
	if _, err := k.cfg.Cluster.Shards(ctx, name); err != nil { // the log must exist
		return nil, err
	}
	log := control.FullName(name.Tenant, name.Namespace, name.Name)
	var out payload[control.KeyPlacement]
	err := k.withBrokers(ctx, token.Grant{Actions: []token.Action{token.Manage}, Resource: log}, func(ctx context.Context, b Brokers) (err error) {
		operator := k.cfg.DataPlane.OpenKafkaGroups(b)
		defer operator.Close()
		out.Body, err = call(operator, ctx, log)
		return err
	})
	return &out, err
}
