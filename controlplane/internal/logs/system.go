// SPDX-License-Identifier: Apache-2.0

package logs

import (
	"context"
	"errors"

	"margay.dev/controlplane/catalog"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// CreateKafkaGroups creates [control.KafkaGroupsLog], unless it exists.
func (s *Service) CreateKafkaGroups(ctx context.Context) error {
	return s.createSystemCache(ctx, control.KafkaGroupsLog, control.KafkaGroupsShards)
}

// CreateSchemas creates [control.SchemasLog], unless it exists.
func (s *Service) CreateSchemas(ctx context.Context) error {
	return s.createSystemCache(ctx, control.SchemasLog, 1)
}

func (s *Service) createSystemCache(ctx context.Context, name string, shards int) (err error) {
	l := control.Log{
		ID: batch.NewLogID(), Preset: control.PresetCache, Shards: shards,
		MinAck: control.AckQuorum, CreatedAt: s.Wall().UTC(),
	}
	if l.Tenant, l.Namespace, l.Name, err = control.SplitName(name, "", ""); err != nil {
		return err
	}
	if s.Brokers != nil {
		brokers, err := s.Brokers(ctx)
		if err != nil {
			return Coded(err)
		}
		if brokers >= control.DefaultReplicas {
			l.Replicas = control.DefaultReplicas
		}
	}
	l.SetDefaults()
	if _, err = s.Store.Create(ctx, l, s.Leader); errors.Is(err, catalog.ErrExists) {
		return nil
	}
	return Coded(err)
}
