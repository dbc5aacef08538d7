// SPDX-License-Identifier: Apache-2.0

package dataplane

import (
	"context"
	"sync"

	"margay.dev/broker"
	"margay.dev/client"
	"margay.dev/controlplane/api"
	"margay.dev/wire/control"
)

// ReadSchedules implements [api.DataPlane].
func (d *Dialer) ReadSchedules(ctx context.Context, b api.Brokers, listings []api.ScheduleListing, limit int) error {
	c, err := d.connect(ctx, b) // a shared client has the grant for only one log
	if err != nil {
		return err
	}
	defer c.Close()
	var reads sync.WaitGroup
	for i := range listings {
		x := &listings[i]
		reads.Go(func() { x.Schedules, x.Err = readSchedules(ctx, c.Queue(x.Queue), x, limit) })
	}
	reads.Wait()
	return nil
}

func readSchedules(ctx context.Context, q *client.Queue, listing *api.ScheduleListing, limit int) (found []control.ScheduleSummary, _ error) {
	for x, err := range q.Schedules(ctx, listing.After) {
		if err != nil {
			return found, err
		}
		if !listing.Visible(x.Name) {
			continue
		}
		cfg := &x.Config
		found = append(found, control.ScheduleSummary{
			Name: x.Name, Cron: cfg.Cron, Zone: cfg.Zone, Every: control.Duration(cfg.Every), TTL: control.Duration(cfg.TTL), Priority: cfg.Priority,
			Paused: x.Paused, Next: x.Next.UTC(), Last: x.Last.UTC(), Ticks: x.Ticks, Problem: x.Problem,
			Warning: new(broker.ScheduleRules).Warning(cfg.Cron),
		})
		if len(found) == limit {
			break
		}
	}
	return found, nil
}
