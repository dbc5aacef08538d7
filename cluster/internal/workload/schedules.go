// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"context"
	"fmt"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/tickhistory"
)

// Schedules runs three schedules, and checks their ticks. A client pushes witnesses, which show when the
// shard could have pushed a tick. A reader notes on this process's clock when each tick existed.
type Schedules struct {
	*clients
	queue *client.Queue
	ticks tickhistory.Shard // guarded by mu, like read
	read  uint64            // offset after the last record that was read
}

// StartSchedules creates the schedules and starts the clients. cfg.Log is a queue with one shard and no
// group, so it keeps every message. The shard's time may be ahead of this process's by skew.
func StartSchedules(ctx context.Context, cfg Config, skew time.Duration) (*Schedules, error) {
	conn := cfg.Connect()
	s := &Schedules{clients: newClients(cfg), queue: conn.Queue(cfg.Log)}
	for name, x := range map[string]struct {
		client.ScheduleConfig
		apart time.Duration
	}{
		"interval": {client.ScheduleConfig{Every: 300 * time.Millisecond}, 300 * time.Millisecond},
		"cron":     {client.ScheduleConfig{Cron: "*/2 * * * * *", Zone: "Asia/Tokyo"}, 2 * time.Second},
		// A leader that has forgotten a tick repeats it only if no later one is due, so this outlasts a failover.
		"slow": {client.ScheduleConfig{Every: 7 * time.Second}, 7 * time.Second},
	} {
		created, err := s.queue.Schedule(name).Create(ctx, x.ScheduleConfig)
		if err != nil {
			s.Close()
			return nil, fmt.Errorf("create a schedule of %s: %w", cfg.Log, err)
		}
		s.ticks.Running(name, x.apart, created.Next)
	}
	sub, err := conn.Subscribe(s.ctx, cfg.Log, client.FromEarliest())
	if err != nil {
		s.Close()
		return nil, fmt.Errorf("subscribe to %s: %w", cfg.Log, err)
	}
	s.readers.Go(func() {
		defer sub.Close()
		for r, err := range sub.Records(s.ctx) {
			if err != nil {
				s.violate("%s: the subscription has ended: %v", s.Log, err)
				return
			}
			s.note(&r, skew)
		}
	})
	s.repeat(func() {
		began := s.starting()
		_, err := s.pushWitness(s.ctx)
		s.ended(began, err)
	})
	return s, nil
}

func (s *Schedules) pushWitness(ctx context.Context) (client.Ack, error) {
	return s.queue.Push(ctx, client.Record{Value: []byte("witness")}, client.Delay(time.Millisecond))
}

func (s *Schedules) note(r *client.Record, skew time.Duration) {
	if r.Gap != nil {
		s.violate("Q11 %s: records before offset %d are lost: %+v", s.Log, r.Offset, *r.Gap)
	}
	tick, _ := r.Tick()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ticks.Add(tickhistory.Record{Schedule: tick.Schedule, Tick: tick.Time, Appended: r.AppendTime, Seen: time.Now().Add(skew)})
	s.read = r.Offset + 1
}

// Check implements [Workload].
func (s *Schedules) Check(ctx context.Context) []error {
	audit := func(ctx context.Context) error {
		last, err := s.pushWitness(ctx)
		if err != nil {
			return err
		}
		return s.await(ctx, "the last record", func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.read > last.Offset
		})
	}
	return finish(ctx, s.clients, audit, s.ticks.Check)
}
