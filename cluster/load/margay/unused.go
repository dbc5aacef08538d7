// SPDX-License-Identifier: Apache-2.0

package margay

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"margay.dev/client"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file keeps a benchmark from deleting the data of a log that the user has named.

func (s *System) inUse(reason string) error {
	return code.New(code.Conflict, "%s %s is in use: %s; name an unused one, or none to get a temporary one", s.preset, s.name, reason)
}

// checkUnusedQueue returns an error if a named queue has or awaits messages of its own. The benchmark's group
// would ack them, and other groups would get the benchmark's.
func (s *System) checkUnusedQueue(ctx context.Context, c *client.Client) error {
	if s.cfg.Stream == "" {
		return nil
	}
	q := c.Queue(s.name)
	groups, err := q.Groups(ctx)
	if err != nil {
		return err
	}
	if len(groups) > 0 {
		return s.inUse(fmt.Sprintf("it has the group %s", groups[0].Name))
	}
	messages, err := q.Peek(ctx, 1)
	if err != nil {
		return err
	}
	if len(messages) > 0 {
		return s.inUse("it holds messages, which the benchmark would ack")
	}
	for schedule, err := range q.Schedules(ctx, "") {
		if err != nil {
			return err
		}
		return s.inUse(fmt.Sprintf("it has the schedule %s", schedule.Name))
	}
	return nil
}

// CheckNoEviction returns an error if a named log holds records, and deletes its oldest to store new ones.
func (s *System) CheckNoEviction(ctx context.Context) error {
	if s.cfg.Stream == "" {
		return nil
	}
	c, err := s.connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	shards, err := c.Offsets(ctx, s.name)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(shards, func(o client.Offsets) bool { return o.Earliest < o.Latest }) {
		return nil
	}
	log, err := s.settings(ctx)
	if err != nil {
		return fmt.Errorf("check that the benchmark deletes no record of %s: %w", s.name, err)
	}
	if log.Keep == control.KeepNewest { // a full cache refuses keys
		return nil
	}
	if log.MaxBytes > 0 || log.Storage == control.StorageMemory || log.OnFull == control.OnFullDropOldest {
		return s.inUse("it would delete its records to make space for the benchmark's")
	}
	return nil
}

// settings returns the settings of a named log.
func (s *System) settings(ctx context.Context) (control.LogDocument, error) {
	where := s.cfg.Context
	tenant, namespace, name, err := control.SplitName(control.StoredName(s.name),
		cmp.Or(where.Tenant, control.DefaultTenant), cmp.Or(where.Namespace, control.DefaultNamespace))
	if err != nil {
		return control.LogDocument{}, err
	}
	api, err := s.connectAPI()
	if err != nil {
		return control.LogDocument{}, err
	}
	defer api.Close()
	return api.Logs(s.preset).Get(ctx, tenant, namespace, name)
}
