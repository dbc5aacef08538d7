// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"context"
	"fmt"
	"strings"

	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

// This file holds the Kafka clients of a run, and the faults that need them.

const kafkaRecreatedLog = "chaos-" + workload.RecreatedTopic

// maxPartitions bounds the growth of a topic, and with it the load of a long run.
const maxPartitions = 24

// hasKafkaClients reports whether the built-in clients include Kafka's.
func (c *Config) hasKafkaClients() bool { return c.KafkaDev && c.Workload != "" }

func kafkaKinds() []kind {
	return []kind{
		{name: "kafka-grow", inject: target.growTopic, kafka: true, early: true, log: "chaos-" + workload.PlainTopic},
		{name: "kafka-recreate", inject: target.recreateTopic, alone: true, kafka: true},
		{
			name: "kafka-outage", inject: target.kill, kafka: true, separate: true, log: "chaos-" + workload.PlainTopic,
			during: []kind{{name: controlPlane, inject: target.stopAllControlPlanes, outage: true}},
		},
	}
}

func (l *load) startKafka(ctx context.Context, c *local.Cluster, seed uint64) error {
	for _, topic := range []string{workload.PlainTopic, workload.CompactedTopic, workload.RecreatedTopic} {
		cfg := workload.Config{Log: "chaos-" + topic, Pause: pause, Seed: seed}
		w, err := workload.StartKafka(ctx, cfg, topic, c.KafkaBrokers())
		if err != nil {
			return err
		}
		l.workloads = append(l.workloads, namedWorkload{topic, w})
		l.builtIn = append(l.builtIn, cfg.Log)
		switch topic {
		case workload.PlainTopic:
			l.growing = w
		case workload.RecreatedTopic:
			l.recreated = w
		}
	}
	return nil
}

// startShares starts a queue whose group has Kafka's share consumers and native ones.
func (l *load) startShares(ctx context.Context, c *local.Cluster, seed uint64) error {
	spec := control.LogSpec{Name: "chaos-kafka-share", Shards: new(3)}
	if err := l.create(ctx, c, control.PresetQueue, spec); err != nil {
		return err
	}
	cfg := workload.Config{Log: spec.Name, Pause: pause, Seed: seed, Connect: l.alternate(seed)}
	w, err := workload.StartSharedQueue(ctx, cfg, 2*maxClockStep, c.KafkaBrokers())
	if err != nil {
		return err
	}
	l.workloads = append(l.workloads, namedWorkload{"kafka-share", w})
	return nil
}

// growTopic adds partitions to a topic under its running clients. It does not wait, so that a second
// fault can interrupt the change.
func (t target) growTopic(context.Context) (string, error) {
	w, n := t.run.load.growing, 1+t.rng.Int32N(3)
	had := w.Partitions()
	if had+n > maxPartitions {
		return "", errNotApplicable
	}
	w.Grow(n)
	t.afterwards(func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		return w.AwaitGrowth(ctx)
	})
	return fmt.Sprintf("%s from %d to %d partitions", t.log, had, had+n), nil
}

// recreateTopic deletes a topic and creates it again under its running clients.
func (t target) recreateTopic(ctx context.Context) (string, error) {
	w := t.run.load.recreated
	t.afterwards(func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		return w.Verify(ctx)
	})
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if t.rng.IntN(3) == 0 {
		return kafkaRecreatedLog, w.Recreate(ctx, false)
	}
	return kafkaRecreatedLog + ", refilled while its consumers pause", w.Recreate(ctx, true)
}

func (t target) stopAllControlPlanes(ctx context.Context) (string, error) {
	return strings.Join(t.ControlPlanes(), ", ") + " stopped", t.Stop(ctx, t.ControlPlanes()...)
}

// startTransactions starts an exactly-once Kafka application on topics of its own.
func (l *load) startTransactions(ctx context.Context, c *local.Cluster, seed uint64) error {
	w, err := workload.StartTransactions(ctx, workload.Config{Log: "chaos-kafka-txn", Pause: pause, Seed: seed}, c.KafkaBrokers())
	if err != nil {
		return err
	}
	l.workloads = append(l.workloads, namedWorkload{"kafka-transactions", w})
	l.builtIn = append(l.builtIn, w.Topics()...)
	return nil
}
