// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/client"
	"margay.dev/cluster"
	secondsite "margay.dev/cluster/internal/site"
	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// rolling is a released cluster under load, whose processes are replaced one at a time.
type rolling struct {
	*cluster.Cluster
	installation
	logs      []control.LogDocument
	workloads []workload.Workload
	standby   *secondsite.Standby // nil without one
}

// startRolling starts a cluster of the release with three brokers. names lists all of its processes.
func startRolling(t *testing.T, store string, names []string) *rolling {
	t.Helper()
	r := &rolling{installation: install(t, names...)}
	// By default, a broker that has not stopped after 3 s exits with an error, as on a busy machine.
	settings := []string{"shutdown.grace=30s", longSessionSetting, storeSetting(t.TempDir())}
	cfg := cluster.Config{Binary: r.launcher, Store: store, ControlPlanes: len(names) - 3, Kafka: local.KafkaDev, Settings: settings}
	r.Cluster = cluster.Start(t, cfg)
	r.logs, r.workloads = startLoad(t, r.Cluster)
	return r
}

// progress waits until every copy keeps up, and every workload has advanced.
func (r *rolling) progress() {
	r.t.Helper()
	for _, log := range r.logs {
		r.Await(log.Name, local.Online)
	}
	r.advance()
}

// advance waits until the operations in flight have ended, and later ones have succeeded.
func (r *rolling) advance() {
	r.t.Helper()
	ctx := within(r.t)
	var all errgroup.Group
	for _, w := range r.workloads {
		all.Go(func() error { return errors.Join(w.Drain(ctx), w.Progress(ctx, 10)) })
	}
	must(r.t, all.Wait())
}

// replace restarts a process with another binary or other flags.
func (r *rolling) replace(name, binary string, flags ...string) {
	r.t.Helper()
	r.use(name, binary, flags...)
	r.Stop(name)
	r.Start(name)
	r.progress()
	r.standbyCatchesUp()
}

// killAndRestart kills a broker, and starts it again once the clients have progressed without it.
func (r *rolling) killAndRestart(broker string) {
	r.t.Helper()
	r.Kill(broker)
	r.advance()
	r.Start(broker)
}

// check ends the load, and checks what its clients have observed and that the copies agree.
func (r *rolling) check() {
	r.t.Helper()
	for _, w := range r.workloads {
		for _, err := range w.Check(within(r.t)) {
			r.t.Error(err)
		}
	}
	for _, log := range r.logs {
		r.Converge(log)
	}
	noCopyWasLost(r.t, r.Context())
}

// noPublishFailed checks that the stream's publishers have never had an error.
func (r *rolling) noPublishFailed() {
	r.t.Helper()
	stream := r.workloads[0].(*workload.Stream)
	if err := stream.LastError(); err != nil {
		r.t.Errorf("a publish has failed: %v", err)
	}
}

// Each process of a default cluster of the release is replaced in turn while
// clients run. Each upgraded broker leads, so that old and new brokers meet in both roles. Leaders are killed between
// the steps. At the end, the replicas must elect leaders without the control plane, and the release must still serve
// the data. A standby follows the joined nodes, is upgraded after them, and takes over.
func TestReleasedBinaryUpgradesUnderLoad(t *testing.T) {
	needReleased(t)
	for name, order := range map[string][]string{
		"control plane first": {"cp1", "cp2", "b1", "b2", "b3"},
		"brokers first":       {"b1", "b2", "b3", "cp1", "cp2"},
		"joined":              {"b1", "b2", "b3"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			store := local.Postgres
			if name == local.Joined {
				store = local.Joined
			}
			r := startRolling(t, store, order)
			if store == local.Joined { // in one cluster only, because a crash stalls transactions for seconds
				r.addTransactions()
				r.addStandby()
			}
			r.addSchedules()
			tiered := fillTiered(t, siteOf(r.Cluster))
			filters := fillFilters(t, siteOf(r.Cluster))
			calls := fillCalls(t, siteOf(r.Cluster))
			r.progress()
			for _, name := range order {
				r.replace(name, process.Binary(t))
				if name == "cp2" {
					awaitUsage(t, r.Cluster)
				}
				if slices.Contains(r.Brokers(), name) {
					lead(t, r.Cluster, name, r.logs)
					r.progress()
				}
				if name != "cp1" {
					r.killAndRestart(r.Leader(control.PresetCache, 0))
					r.progress()
				}
			}
			r.replaceStandby(process.Binary(t))
			if planes := r.ControlPlanes(); len(planes) > 0 {
				leader := r.Leader(control.PresetCache, 0)
				r.Kill(planes...)
				r.killAndRestart(leader)
				r.Start(planes...)
			}
			r.progress()
			r.replace(order[0], *released)
			r.replace(order[len(order)-1], *released)
			r.check()
			r.noPublishFailed()
			tieredHolds(t, siteOf(r.Cluster), tiered)
			filtersHold(t, siteOf(r.Cluster), filters)
			callsHold(t, siteOf(r.Cluster), calls)
			r.switchToStandby()
			r.use("b4", *released)
			r.Add()
		})
	}
}

// awaitFormat waits until the status reports a format version, and no rise.
func awaitFormat(t *testing.T, api *control.Client, version control.Format) {
	t.Helper()
	var status control.Status
	var err error
	wait := await.Poll{Every: 50 * time.Millisecond, Explain: func() string { return fmt.Sprintf("%+v, %v", status.Format, err) }}
	wait.True(t, fmt.Sprint("format version ", version), func() bool {
		status, err = api.Status(t.Context())
		return err == nil && status.Format.Version == version && status.Format.Next == 0
	})
}

// awaitUsage waits until the brokers report their usage.
func awaitUsage(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	api, err := control.NewClient(new(c.Context()).Client())
	must(t, err)
	defer api.Close()
	await.True(t, "the state of the usage", func() bool {
		for l, err := range api.LogUsage(t.Context(), control.UsageQuery{}) {
			if err != nil || l.Usage.State != control.UsageCurrent {
				return false
			}
		}
		return true
	})
}

// savedCatalog returns the snapshot of the catalog in a broker's data directory.
func savedCatalog(t *testing.T, data string) brokerapi.Snapshot {
	t.Helper()
	_, body, _ := bytes.Cut(readFile(t, data, "catalog.snapshot"), []byte("\n"))
	var saved struct{ Snapshot brokerapi.Snapshot }
	must(t, json.Unmarshal(body, &saved))
	return saved.Snapshot
}

// lead makes a broker the leader of each log's first shard.
func lead(t *testing.T, c *cluster.Cluster, broker string, logs []control.LogDocument) {
	t.Helper()
	waiting := slices.Clone(logs)
	var err error
	wait := await.Poll{Every: 100 * time.Millisecond, Explain: func() string { return fmt.Sprintf("%s: %v", waiting[0].Name, err) }}
	wait.True(t, broker+" to lead", func() bool {
		waiting = slices.DeleteFunc(waiting, func(log control.LogDocument) bool { return c.Leader(log.Name, 0) == broker })
		for _, log := range waiting {
			// This conflicts while the shard moves, also in an automatic rebalance.
			_, err = c.Control().MoveShard(t.Context(), log.Tenant, log.Namespace, log.Name, 0, control.MoveRequest{Leader: broker})
		}
		return len(waiting) == 0
	})
}

// startLoad starts checked clients on a stream, a cache and a queue with small segments, and on
// two topics if the cluster has Kafka listeners.
func startLoad(t *testing.T, c *cluster.Cluster) (logs []control.LogDocument, workloads []workload.Workload) {
	t.Helper()
	conn := c.Connect(client.WithDeliveryTimeout(client.MaxDeliveryTimeout))
	create := func(preset string, shards int) workload.Config {
		logs = append(logs, c.Create(preset, control.LogSpec{Name: preset, Shards: &shards, SegmentBytes: new(int64(8 << 10))}))
		c.Await(preset, local.Online)
		return workload.Config{Log: preset, Pause: 50 * time.Millisecond, Connect: func(...client.Option) *client.Client { return conn }}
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
		add(workload.StartKafka(within(t), workload.Config{Log: name, Pause: 50 * time.Millisecond}, name, c.KafkaBrokers()))
		log, err := c.Control().Logs(preset).Get(within(t), control.DefaultTenant, control.DefaultNamespace, name)
		must(t, err)
		logs = append(logs, log)
	}
	return logs, workloads
}

// addTransactions adds an exactly-once application to the load.
func (r *rolling) addTransactions() {
	r.t.Helper()
	w, err := workload.StartTransactions(within(r.t), workload.Config{Log: "transactions", Pause: 50 * time.Millisecond}, r.KafkaBrokers())
	must(r.t, err)
	r.t.Cleanup(w.Close)
	r.workloads = append(r.workloads, w)
	for _, topic := range w.Topics() {
		log, err := r.Control().Logs(control.PresetStream).Get(within(r.t), control.DefaultTenant, control.DefaultNamespace, topic)
		must(r.t, err)
		r.logs = append(r.logs, log)
	}
}
