// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"os"
	"slices"
	"testing"
	"time"

	"margay.dev/cluster"
	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/local"
	"margay.dev/controlplane/postgrestest"
	"margay.dev/wire/control"
)

const (
	loadShards = 3
	// loadPause bounds the rate of each client, so that histories stay small on a fast machine.
	loadPause = 20 * time.Millisecond
)

// loaded is three brokers and two control planes on Postgres. Clients use a stream, a cache and a
// queue throughout, and record their histories.
type loaded struct {
	*cluster.Cluster
	t      *testing.T
	logs   []control.LogDocument
	stream traffic
	cache  *workload.Cache
	queue  *workload.Queue
}

// underLoad runs faults against a loaded cluster, then checks the histories and the replicas' files.
// Only a throwaway Postgres can be harmed; tests that leave it alone use MARGAY_TEST_POSTGRES if set.
func underLoad(t *testing.T, harmsPostgres bool, faults ...func(*loaded)) {
	t.Parallel()
	// On a slow machine, a rebalance would change leaders without a call of leadersMayEnd.
	cfg := cluster.Config{ControlPlanes: 2, Store: local.Postgres, RebalanceAfter: "off"}
	if !harmsPostgres && os.Getenv("MARGAY_TEST_POSTGRES") != "" {
		cfg.PostgresURL = postgrestest.URL(t)
	}
	c := &loaded{Cluster: cluster.Start(t, cfg), t: t}
	small := new(int64(16 << 10)) // segments roll and are compacted during the faults
	c.logs = []control.LogDocument{
		c.Create(control.PresetStream, control.LogSpec{Name: "events", Shards: new(loadShards), SegmentBytes: small}),
		c.Create(control.PresetCache, control.LogSpec{Name: "k", SegmentBytes: small}),
		c.Create(control.PresetQueue, control.LogSpec{Name: "jobs", Shards: new(loadShards), SegmentBytes: small}),
	}
	c.startClients()
	for _, fault := range faults {
		c.await(local.Online)
		c.progress("before the fault")
		c.leadersMayEnd()
		fault(c)
	}
	c.progress("after the last fault")
	c.stream.check()
	checkHistory(t, c.cache)
	checkHistory(t, c.queue)
	for _, log := range c.logs {
		c.Converge(log)
	}
}

func (c *loaded) startClients() {
	cfg := workload.Config{Log: "events", Connect: c.Connect, Pause: loadPause}
	stream, err := workload.StartStream(within(c.t), cfg)
	closeWithTest(c.t, stream, err)
	c.stream, cfg.Log = traffic{stream, c.t}, "k"
	c.cache, err = workload.StartCache(within(c.t), cfg, 3)
	closeWithTest(c.t, c.cache, err)
	cfg.Log, cfg.Pause = "jobs", 2*loadPause
	c.queue, err = workload.StartQueue(within(c.t), cfg, workload.QueueFaults{})
	closeWithTest(c.t, c.queue, err)
}

func (c *loaded) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *loaded) leadersMayEnd() { c.queue.LeadersMayEnd(loadShards) }

// progress waits until the clients of all three logs have had further operations acknowledged.
func (c *loaded) progress(when string) {
	c.t.Helper()
	began := time.Now()
	awaitProgress(c.t, c.stream, when, 100)
	awaitProgress(c.t, c.cache, when, 15)
	awaitProgress(c.t, c.queue, when, 30)
	c.t.Logf("%s progress %s took %v", began.Format("15:04:05.000"), when, time.Since(began).Round(time.Millisecond))
}

func (c *loaded) await(cond func(control.ShardDocument) bool) {
	c.t.Helper()
	for _, log := range c.logs {
		c.Await(log.Name, cond)
	}
}

// roles returns the leader and the followers of the cache. Leaders are balanced, so each broker
// also starts with a shard of the stream and of the queue.
func (c *loaded) roles() (leader string, followers []string) {
	leader = c.Leader("k", 0)
	return leader, slices.DeleteFunc(c.Brokers(), func(b string) bool { return b == leader })
}

// servedWithout waits until service continues under other leaders.
func (c *loaded) servedWithout(broker string) {
	c.t.Helper()
	c.leadersMayEnd()
	c.progress("without " + broker)
	c.await(local.LedWithout(broker))
}

// unaffectedFor requires steady progress and no client error. The stream is checked at the end.
func (c *loaded) unaffectedFor(d time.Duration) {
	c.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		c.progress("during the outage")
	}
	if err := c.cache.LastError(); err != nil {
		c.t.Errorf("a cache client saw: %v", err)
	}
	if err := c.queue.LastError(); err != nil {
		c.t.Errorf("a queue client saw: %v", err)
	}
}
