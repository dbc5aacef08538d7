// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// Each process of a released cluster is replaced in turn while clients run. Each upgraded broker
// then leads, so that old and new brokers meet in both roles. A leader is killed after each step.
// At the end, the replicas must elect leaders without the control plane. If the release has the
// Kafka listener, Kafka clients run too.
func TestReleasedBinaryUpgradesUnderLoad(t *testing.T) {
	needReleasedCluster(t)
	hasKafka := releasedFormat(t) >= control.FormatElections
	for name, order := range map[string][]string{
		"control plane first": {"cp1", "cp2", "b1", "b2", "b3"},
		"brokers first":       {"b1", "b2", "b3", "cp1", "cp2"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			binary := filepath.Join(t.TempDir(), "margay")
			install := func(path string) {
				path, err := filepath.Abs(path)
				must(t, err)
				must(t, os.RemoveAll(binary))
				must(t, os.Symlink(path, binary))
			}
			install(*released)
			cfg := cluster.Config{Binary: binary, Store: local.Postgres, ControlPlanes: 2}
			if hasKafka {
				cfg.Kafka = local.KafkaDev
			}
			c := cluster.Start(t, cfg)
			logs, workloads := startLoad(t, c)
			progress := func() {
				for i, w := range workloads {
					c.Await(logs[i].Name, local.Online)
					must(t, w.Progress(within(t), 30))
					must(t, w.Drain(within(t)))
				}
			}
			progress()
			for i, name := range order {
				install(process.Binary(t))
				c.Stop(name)
				c.Start(name)
				progress()
				if name == "cp2" {
					awaitUsage(t, c, hasKafka || slices.Contains(order[:i], "b1"))
				}
				if slices.Contains(c.Brokers(), name) {
					lead(t, c, name, logs)
					progress()
				}
				leader := c.Leader(control.PresetCache, 0)
				if !slices.Contains(order[:i+1], leader) {
					install(*released)
				}
				killAndRestart(t, c, leader, workloads)
				progress()
			}
			awaitSwitch(t, c)
			install(process.Binary(t))
			leader := c.Leader(control.PresetCache, 0)
			c.Kill(c.ControlPlanes()...)
			killAndRestart(t, c, leader, workloads)
			c.Start(c.ControlPlanes()...)
			progress()

			if !hasKafka {
				install(*released)
				if _, err := c.Cluster.Add(within(t)); err == nil || !strings.Contains(err.Error(), "upgrade it") {
					t.Errorf("a released broker joins the switched cluster: %v", err)
				}
			}
			for i, w := range workloads {
				for _, err := range w.Check(within(t)) {
					t.Error(err)
				}
				c.Converge(logs[i])
			}
			noCopyWasLost(t, c.Context())
		})
	}
}

// awaitUsage waits until upgraded brokers report their usage, or until that of released ones is
// explained as unknown.
func awaitUsage(t *testing.T, c *cluster.Cluster, upgraded bool) {
	t.Helper()
	api, err := control.NewClient(new(c.Context()).Client())
	must(t, err)
	defer api.Close()
	await.True(t, "the state of the usage", func() bool {
		for l, err := range api.LogUsage(t.Context(), control.UsageQuery{}) {
			if u := l.Usage; err != nil || upgraded && u.State != control.UsageCurrent ||
				!upgraded && (u.Bytes != nil || !strings.Contains(u.Reason, "does not report usage")) {
				return false
			}
		}
		return true
	})
}

// killAndRestart kills a broker, and starts it again once the clients have progressed without it.
func killAndRestart(t *testing.T, c *cluster.Cluster, broker string, workloads []workload.Workload) {
	t.Helper()
	c.Kill(broker)
	for _, w := range workloads {
		must(t, w.Drain(within(t)))
		must(t, w.Progress(within(t), 30))
	}
	c.Start(broker)
}

// awaitSwitch waits until every broker has saved a catalog in which the replicas elect all leaders.
func awaitSwitch(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	for _, broker := range c.Brokers() {
		await.True(t, "the switch to reach "+broker, func() bool {
			file, err := os.ReadFile(filepath.Join(c.Process(broker).Data, "catalog.snapshot"))
			must(t, err)
			_, body, _ := bytes.Cut(file, []byte("\n"))
			var saved struct{ Snapshot control.Snapshot }
			must(t, json.Unmarshal(body, &saved))
			return !slices.ContainsFunc(saved.Snapshot.Assignments, func(a control.Assignment) bool { return !a.Elects() })
		})
	}
}

// lead makes a broker the leader of each log's first shard.
func lead(t *testing.T, c *cluster.Cluster, broker string, logs []control.LogDocument) {
	t.Helper()
	for _, log := range logs {
		if c.Leader(log.Name, 0) != broker {
			operator.Run(t, c.Context(), 0, "shard", "move", log.Name, "0", "--leader", broker, "--wait")
		}
	}
}

// startLoad starts checked clients on a stream, a cache and a queue with small segments, and on
// two topics if the cluster has Kafka listeners.
func startLoad(t *testing.T, c *cluster.Cluster) (logs []control.LogDocument, workloads []workload.Workload) {
	t.Helper()
	conn := c.Connect(client.WithDeliveryTimeout(client.MaxDeliveryTimeout))
	create := func(preset string, shards int) workload.Config {
		logs = append(logs, c.Create(preset, control.LogSpec{Name: preset, Shards: &shards, SegmentBytes: new(int64(8 << 10))}))
		c.Await(preset, local.Online)
		return workload.Config{Log: preset, Pause: 20 * time.Millisecond, Connect: func(...client.Option) *client.Client { return conn }}
	}
	add := func(w workload.Workload, err error) {
		must(t, err)
		t.Cleanup(w.Close)
		workloads = append(workloads, w)
	}
	add(workload.StartStream(within(t), create(control.PresetStream, 3)))
	add(workload.StartCache(within(t), create(control.PresetCache, 1), 3))
	add(workload.StartQueue(within(t), create(control.PresetQueue, 3), workload.QueueFaults{Unannounced: true}))
	if len(c.KafkaBrokers()) == 0 {
		return logs, workloads
	}
	for _, topic := range [][2]string{{workload.PlainTopic, control.PresetStream}, {workload.CompactedTopic, control.PresetCache}} {
		name, preset := topic[0], topic[1]
		add(workload.StartKafka(within(t), workload.Config{Log: name, Pause: 20 * time.Millisecond}, name, c.KafkaBrokers()))
		log, err := c.Control().Logs(preset).Get(within(t), control.DefaultTenant, control.DefaultNamespace, name)
		must(t, err)
		logs = append(logs, log)
	}
	return logs, workloads
}
