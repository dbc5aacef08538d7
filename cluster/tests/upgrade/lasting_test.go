// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/cluster/margaytest"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// This file has the steps that follow the comparison of a fixture with its list of contents. The data must have
// the newest format version, accept a write in every shard, survive a killed leader, and open again.

// writer writes to every log of a site, and reads all of them back. Its connection outlasts the control plane.
type writer struct {
	t       *testing.T
	conn    *client.Client
	logs    []control.LogDocument
	written int
	acked   []ackedRecord
}

type ackedRecord struct {
	log      string
	position string // "SHARD/OFFSET"
	key      string // also the value
}

func newWriter(t *testing.T, s site) *writer {
	t.Helper()
	w := &writer{t: t, conn: s.connect(t, client.WithDeliveryTimeout(client.MaxDeliveryTimeout))}
	for _, preset := range []string{control.PresetStream, control.PresetCache, control.PresetQueue} {
		page, err := s.control(t).Logs(preset).List(within(t), control.DefaultTenant, control.DefaultNamespace, "", 0)
		must(t, err)
		for _, log := range page.Items {
			if log.ImportSource == "" { // only its import may write to it
				w.logs = append(w.logs, log)
			}
		}
	}
	if len(w.logs) == 0 {
		t.Fatal("the site has no logs")
	}
	return w
}

// write publishes to each log until all of its shards have acknowledged a record.
func (w *writer) write() {
	w.t.Helper()
	for _, log := range w.logs {
		for shards := map[uint32]bool{}; len(shards) < log.Shards; w.written++ {
			key := fmt.Sprint("in/written-", w.written) // the queues that drop or refuse messages select this prefix
			record := client.Record{Key: []byte(key), Value: []byte(key)}
			ack, err := w.conn.Publisher(log.Name).Publish(within(w.t), record, client.NoTTL())
			if err != nil {
				w.t.Fatalf("publish to %s: %v", log.Name, err)
			}
			shards[ack.Shard] = true
			w.acked = append(w.acked, ackedRecord{log.Name, fmt.Sprint(ack.Shard, "/", ack.Offset), key})
		}
	}
}

// contents returns the records of each stream, the keys of each cache, and the groups of each queue.
func (w *writer) contents() map[string]string {
	w.t.Helper()
	all := map[string]string{}
	for _, log := range w.logs {
		var items map[string]string
		switch log.Keep {
		case control.KeepAll:
			items = recordsOf(w.t, w.conn, log)
		case control.KeepUnsettled:
			items = groupsOf(w.t, w.conn.Queue(log.Name))
		default:
			items = values(w.t, w.conn, log.Name)
		}
		for name, item := range items {
			all[log.Name+" "+name] = item
		}
	}
	return all
}

func groupsOf(t *testing.T, q *client.Queue) map[string]string {
	t.Helper()
	groups, err := q.Groups(within(t))
	must(t, err)
	all := map[string]string{}
	for _, g := range groups {
		all[g.Name] = fmt.Sprintf("%d acked, %d lost, %d dead", g.Totals.Acked, g.Totals.Lost, g.Dead)
	}
	return all
}

// finds checks that the logs still have earlier contents, and every record that was acknowledged.
func (w *writer) finds(earlier map[string]string) {
	w.t.Helper()
	got := w.contents()
	for _, name := range slices.Sorted(maps.Keys(earlier)) {
		if got[name] != earlier[name] {
			w.t.Errorf("%s was %.60s, and is %.60q", name, earlier[name], got[name])
		}
	}
	records := map[string]map[string]string{}
	for _, log := range w.logs {
		log.Keep = control.KeepAll // by position
		records[log.Name] = recordsOf(w.t, w.conn, log)
	}
	for _, r := range w.acked {
		if have := records[r.log][r.position]; have != fmt.Sprintf("%q %[1]q", r.key) {
			w.t.Errorf("%s has %.60q at %s, want the acknowledged record %s", r.log, have, r.position, r.key)
		}
	}
}

// lasts writes to every shard, and calls each of the interruptions. Afterwards, nothing may be missing. dirs are
// the data directories of the brokers.
func lasts(t *testing.T, s site, dirs []string, interruptions ...func(*writer)) {
	t.Helper()
	wantFormat(t, s, dirs...)
	w := newWriter(t, s)
	defer w.conn.Close()
	before := w.contents()
	w.write()
	for _, interrupt := range interruptions {
		interrupt(w)
	}
	w.write()
	w.finds(before)
	wantFormat(t, s, dirs...)
}

// wantFormat checks the format version of the catalog and of data directories.
func wantFormat(t *testing.T, s site, dirs ...string) {
	t.Helper()
	want := control.FormatMinimum
	if s.newest {
		want = control.NewestFormat()
	}
	awaitFormat(t, s.control(t), want)
	for _, dir := range dirs {
		if format, err := storage.ReadFormat(vfs.OS(), dir); err != nil || control.Format(format) != want {
			t.Errorf("%s has format version %d, want %d: %v", dir, format, want, err)
		}
	}
}

// nodeLasts restarts a single node.
func nodeLasts(t *testing.T, n *margaytest.Node) {
	t.Helper()
	lasts(t, site{context: n.Context()}, []string{n.Dir()}, func(*writer) { n.Restart() })
}

func dataDirs(c *cluster.Cluster) (dirs []string) {
	for _, broker := range c.Brokers() {
		dirs = append(dirs, c.Process(broker).Data)
	}
	return dirs
}

// clusterLasts kills the control plane, and then each of the victims in turn, while every shard must accept
// writes. It then kills and starts all processes.
func clusterLasts(t *testing.T, c *cluster.Cluster, victims ...string) {
	t.Helper()
	failOver := func(w *writer) {
		awaitElections(t, dataDirs(c))
		c.Kill(c.ControlPlanes()...)
		for i, victim := range victims {
			if i > 0 {
				c.Start(victims[i-1])
			}
			c.Kill(victim)
			w.write()
		}
	}
	restart := func(w *writer) {
		c.Kill(c.Brokers()...)
		c.Start(c.ControlPlanes()...)
		c.Start(c.Brokers()...)
		for _, log := range w.logs {
			c.Await(log.Name, local.Online)
		}
	}
	lasts(t, siteOf(c), dataDirs(c), failOver, restart)
}

// awaitElections waits until every broker has saved a catalog in which the replicas elect all leaders.
func awaitElections(t *testing.T, dirs []string) {
	t.Helper()
	for _, dir := range dirs {
		await.True(t, "elected replica sets in "+dir, func() bool {
			return !slices.ContainsFunc(savedCatalog(t, dir).Assignments, func(a brokerapi.Assignment) bool { return !a.Elects() })
		})
	}
}
