// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"math/rand/v2"
	"time"

	"margay.dev/broker/host"
	"margay.dev/internal/brokerapi"
	"margay.dev/router"
	"margay.dev/storage"
)

const (
	clusterID = "c1"
	dataDir   = "data"
	reserve   = 32 << 10 // reserved disk space, in bytes
	saveKeys  = 6 << 10  // log bytes between two snapshots of the key index
)

// node is one machine: the state that outlives a broker process.
type node struct {
	w        *world
	name     string
	disk     *disk
	dir      *storage.Dir       // as last opened
	proc     *process           // nil while the broker is down
	saved    brokerapi.Snapshot // the last catalog that the broker applied
	previous brokerapi.Snapshot // the one before, which a crash may leave instead
	damaged  bool               // a fault destroyed some of its data
	// rolledBack is set if a copy lost its newest batches in a way that the broker cannot notice.
	rolledBack  bool
	unreadable  bool          // a copy was excluded because a read of it failed
	falseStarts int           // number of starts that will fail after opening the directory
	downUntil   time.Duration // no start before this time
	skew        time.Duration // deviation of its wall clock from true time

	undone     brokerapi.Incarnation // the run that was registered at the latest rollback
	restoredTo uint64                // the start count that this rollback restored

	uptime time.Duration // reading of the lease clock when the run began
	drift  int           // drift of the lease clock, in percent

	cutFrom map[*node]time.Duration // its messages to a peer are held until then
	offline time.Duration           // it cannot reach the control plane until then
	lagging time.Duration           // its feed and heartbeats are delayed until then
}

func newNode(w *world, i int) *node {
	return &node{
		w: w, name: fmt.Sprintf("n%d", i+1), disk: newDisk(w), cutFrom: map[*node]time.Duration{},
		uptime: w.between(time.Second, time.Minute), drift: int(w.between(-3, 3)),
	}
}

// nodeNamed returns nil if no node has the name.
func (w *world) nodeNamed(name string) *node {
	for _, n := range w.nodes {
		if n.name == name {
			return n
		}
	}
	return nil
}

func (n *node) leaseClock() time.Duration {
	return n.uptime + n.w.now*time.Duration(100+n.drift)/100
}

// boot starts the broker if it is down.
func (n *node) boot() {
	if n.proc != nil {
		return
	}
	w := n.w
	if w.now < n.downUntil {
		w.after(n.downUntil-w.now, "restart", n.boot)
		return
	}
	p := &process{w: w, node: n, table: router.NewTable(n.name), dialing: map[*node]time.Duration{}}
	p.gate = &gate{FS: n.disk.faulty, w: w, p: p}
	n.proc = p
	w.starts++
	w.spawn(func() {
		if err := p.start(); err != nil && !p.dead {
			w.logf("%s failed to start: %v", n.name, err)
			p.exit(300 * time.Millisecond)
		}
	})
}

func (p *process) start() error {
	w, n := p.w, p.node
	dir, err := storage.OpenDir(p.gate, dataDir, storage.Identity{Node: n.name, Cluster: clusterID, Random: (*source)(w.rng)})
	if err != nil {
		return err
	}
	n.dir = dir
	dir.Journal().Configure(p.journalOptions())
	n.checkReplay()
	if w.plan.replicated() {
		if p.incarnation, err = host.NewIncarnation(dir, fmt.Sprint(w.unique())); err != nil {
			return err
		}
		p.cluster, err = host.OpenCluster(host.ClusterConfig{
			Dir: dir, Incarnation: p.incarnation, Boot: n.leaseClock, Window: w.plan.window, CopyRate: w.plan.copyRate,
		})
	}
	switch {
	case err != nil || p.dead:
		return err
	case n.falseStarts > 0:
		n.falseStarts--
		return errUnreachable
	case p.cluster == nil:
		n.saved = w.catalog.snap
	case w.catalog.reachable(n):
		w.catalog.register(p)
		n.saved = w.catalog.snap
	case n.saved.Version == 0:
		return errUnreachable
	}
	var tiering host.TierConfig
	if w.store != nil {
		tiering.Store = storeGate{w.store, p}
	}
	p.host = host.NewStepped(host.Config{
		Node: n.name, FS: p.gate, Dir: dir, ControlPlane: w.catalog, Table: p.table, Cluster: p.cluster,
		Wall: n.wall, Steady: w.wall, Clock: w.clock, Reserve: reserve, SaveKeys: saveKeys, Logger: n.logger(),
		ShardLimits: w.plan.limits, GroupBytes: w.plan.groupBytes, Tier: tiering, NoteBytes: w.plan.noteBytes, WatchReplay: p.watchReplay,
	})
	w.logf("%s started", n.name)
	p.atomically(func() { p.apply(n.saved) }) // no other step of the host's loop may overlap it
	if p.cluster != nil {
		p.tick()
	}
	return nil
}

// source is an io.Reader of random bytes.
type source rand.Rand

func (s *source) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = byte((*rand.Rand)(s).Uint32())
	}
	return len(p), nil
}

// crash ends the broker at once, by a power cut or by kill -9.
func (n *node) crash(power bool) {
	if p := n.proc; p != nil {
		p.kill(n.w.downtime())
	}
	// A deletion is not forgotten, because a broker saves it before it removes the files.
	if n.w.chance(2) && (n.previous.Version >= n.w.catalog.deleted || n.saved.Version < n.w.catalog.deleted) {
		n.saved = n.previous
	}
	if power {
		n.disk.lose()
		for _, l := range n.w.ledgers {
			l.mayLoseUnflushed()
		}
	}
}

// kill ends the process without closing its shards.
func (p *process) kill(downtime time.Duration) {
	for _, l := range p.loops {
		l.release()
	}
	p.exit(downtime)
}

// downtime draws the time until a restart. In a cluster it is often long enough for a failover.
func (w *world) downtime() time.Duration {
	if w.plan.replicated() && !w.calm && w.chance(2) {
		return w.between(time.Second, 4*time.Second)
	}
	return w.between(time.Millisecond, 200*time.Millisecond)
}

// exit ends the process and schedules the next start.
func (p *process) exit(downtime time.Duration) {
	w, n := p.w, p.node
	p.dead, n.proc = true, nil
	p.gate.die()
	n.disk.mem.DropLocks()
	for _, l := range w.ledgers {
		l.processEnded()
	}
	for _, c := range w.conns {
		if c.proc == p {
			c.lost()
		}
	}
	if w.chance(2) { // otherwise its peers notice only the silence
		for _, l := range p.links {
			l.Close()
		}
	}
	w.after(downtime, "restart", n.boot)
}
