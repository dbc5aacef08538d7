// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/local"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const maxClockStep = time.Minute

// errNotApplicable skips a fault that the cluster's current state rules out.
var errNotApplicable = errors.New("the fault does not apply")

// kind is a kind of fault.
type kind struct {
	name string
	// inject starts the fault and describes it. It lasts until [restore].
	inject   func(target, context.Context) (string, error)
	deposes  bool // on its own, it must cause a failover
	overlaps bool // it can begin during another fault
	alone    bool // no other fault can begin during it
	offline  bool // it can begin and end without the control plane
	outage   bool // it hits the control plane or its database, and no broker
	standby  bool // it needs Config.Standby
	kafka    bool // it needs the Kafka clients
	separate bool // it needs control plane processes
	joined   bool // it needs joined nodes
	tier     bool // it needs Config.Tiered
	site     bool // it needs Config.SecondSite
	early    bool // it comes before all others, so that even a short run has it
	links    bool // it needs emulated links
	// background is set if other rounds also run on top of it.
	background bool
	// blocksClients is set if it can cut clients off from a broker that keeps leading.
	blocksClients bool
	// log, if set, is the log whose leader it hits.
	log string
	// during, if set, is the outage in which it always occurs.
	during []kind
	// await, if set, waits for what must work again while the fault lasts, if it is the only one.
	await func(target, context.Context) error
}

func kinds() []kind {
	return slices.Concat([]kind{
		{name: "kill", inject: target.kill, deposes: true, overlaps: true, offline: true},
		{name: "kill-all", inject: target.killAll, alone: true, offline: true},
		{name: "stop", inject: target.stop, deposes: true, offline: true},
		{name: "freeze", inject: target.freeze, deposes: true, overlaps: true, offline: true},
		{name: "partition", inject: target.partition, deposes: true, overlaps: true, offline: true},
		{name: "link", inject: target.cutLink, overlaps: true, offline: true},
		{name: "packet-loss", inject: target.losePackets, overlaps: true, offline: true},
		{name: "disk-slow", inject: onDisk(local.DiskSlow), overlaps: true, offline: true},
		{name: "disk-stall", inject: onDisk(local.DiskStalled), overlaps: true, offline: true},
		{name: "disk-full", inject: onDisk(local.DiskFull), overlaps: true, offline: true},
		{name: "wipe", inject: target.wipe},
		{name: "clock", inject: target.stepClock, overlaps: true, offline: true},
		{name: "move", inject: target.move},
		{name: controlPlane, inject: target.killControlPlane, separate: true, overlaps: true, outage: true},
		{name: local.Postgres, inject: target.killPostgres, overlaps: true, outage: true},
		{name: "remove", inject: onFiles(removeSegments), alone: true},
		{name: "truncate", inject: onFiles(truncateSegment), alone: true},
		{name: "rollback", inject: target.rollBack, alone: true},
		{name: clockJump, inject: target.jumpClock, alone: true},
		{name: "recreate", inject: target.recreate, alone: true, separate: true},
	}, standbyKinds(), kafkaKinds(), joinedKinds(), tierKinds(), networkKinds(), siteKinds())
}

// Faults returns the names of all kinds of fault.
func Faults() (names []string) {
	for _, k := range kinds() {
		names = append(names, k.name)
	}
	return names
}

// target is the shard and the broker that a fault applies to.
type target struct {
	*local.Cluster
	run    *run
	rng    *rand.Rand
	log    string
	shard  control.ShardDocument
	broker string
}

// afterwards adds a check that runs once the cluster has recovered from the round.
func (t target) afterwards(check func(context.Context) error) {
	t.run.after = append(t.run.after, check)
}

func without(names []string, drop ...string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(n string) bool { return slices.Contains(drop, n) })
}

// secondVictim returns any broker that the first fault left running.
func (t target) secondVictim() string {
	return pick(t.rng, slices.DeleteFunc(t.Brokers(), func(name string) bool {
		p, _ := t.Process(name) // the name exists
		return name == t.broker && p.State != local.Running
	}))
}

func (t target) kill(ctx context.Context) (string, error) { return t.broker, t.Kill(ctx, t.broker) }

func (t target) stop(ctx context.Context) (string, error) { return t.broker, t.Stop(ctx, t.broker) }

func (t target) freeze(ctx context.Context) (string, error) { return t.broker, t.Freeze(ctx, t.broker) }

func onDisk(condition local.Disk) func(target, context.Context) (string, error) {
	return func(t target, _ context.Context) (string, error) { return t.broker, t.SetDisk(condition, t.broker) }
}

func (t target) killAll(ctx context.Context) (string, error) {
	return strings.Join(t.Brokers(), ", "), t.Kill(ctx, t.Brokers()...)
}

func (t target) partition(context.Context) (string, error) {
	others := without(t.Brokers(), t.broker)
	if t.rng.IntN(2) == 0 { // then it cannot learn that it is deposed
		others = append(others, t.ControlPlanes()...)
	}
	return t.broker + " from " + strings.Join(others, ", "), t.Partition(t.broker, others...)
}

func (t target) cutLink(context.Context) (string, error) {
	from, to := t.broker, pick(t.rng, append(without(t.Brokers(), t.broker), t.ControlPlanes()...))
	if t.rng.IntN(2) == 0 {
		from, to = to, from
	}
	return from + " cannot send to " + to, t.Drop(from, to)
}

func (t target) losePackets(context.Context) (string, error) {
	return t.broker, t.LosePackets(t.broker)
}

// wipe restarts the broker at once, so that a second fault can interrupt its healing.
func (t target) wipe(ctx context.Context) (string, error) {
	return t.broker, errors.Join(t.Wipe(ctx, t.broker), t.Start(ctx, t.broker))
}

func (t target) stepClock(context.Context) (string, error) {
	t.run.load.setClocksStep(true)
	step := pick(t.rng, []time.Duration{-maxClockStep, -3 * time.Second, 3 * time.Second, maxClockStep})
	return fmt.Sprintf("%s by %+.0fs", t.broker, step.Seconds()), t.SetClock(step, t.broker)
}

// move moves a copy of the shard, which may be the leader's, and cancels one move in four.
func (t target) move(ctx context.Context) (string, error) {
	const tenant, namespace = control.DefaultTenant, control.DefaultNamespace
	spare := without(t.Brokers(), t.shard.Replicas...)
	if len(spare) == 0 {
		return "", errNotApplicable
	}
	req := control.MoveRequest{From: pick(t.rng, t.shard.Replicas), To: pick(t.rng, spare)}
	detail := fmt.Sprintf("%s/%d from %s to %s", t.log, t.shard.Shard, req.From, req.To)
	if t.rng.IntN(2) == 0 {
		req.Leader = req.To
		detail += " as leader"
	}
	_, err := t.Control().MoveShard(ctx, tenant, namespace, t.log, t.shard.Shard, req)
	if err != nil && (errors.Is(err, code.Conflict) || client.AsError(err).Class != client.Fatal) {
		return "", errNotApplicable // the planner or an election came first
	}
	if err == nil && t.rng.IntN(4) == 0 && t.Control().CancelMove(ctx, tenant, namespace, t.log, t.shard.Shard) == nil {
		detail += ", cancelled"
	}
	return detail, err
}

func (t target) killControlPlane(ctx context.Context) (string, error) {
	names := pick(t.rng, [][]string{t.ControlPlanes(), {pick(t.rng, t.ControlPlanes())}})
	return strings.Join(names, ", ") + " killed", t.Kill(ctx, names...)
}

func (t target) killPostgres(ctx context.Context) (string, error) {
	return "killed", t.Kill(ctx, local.Postgres)
}

// heal ends the faults of networks, disks and clocks, and resumes frozen processes.
func heal(ctx context.Context, c *local.Cluster) error {
	err := errors.Join(c.Heal(), c.SetDisk(local.DiskHealthy, c.Brokers()...), c.SetClock(0, c.Brokers()...))
	if len(c.ControlPlanes()) == 0 { // the brokers are joined nodes
		err = errors.Join(err, c.SetCatalogDisk(local.DiskHealthy, c.Brokers()...))
	}
	for _, p := range c.Processes() {
		if p.State == local.Frozen {
			err = errors.Join(err, c.Resume(ctx, p.Name))
		}
	}
	return err
}

// restore ends every fault, and starts the servers in the order in which they need each other.
func restore(ctx context.Context, c *local.Cluster) error {
	err := heal(ctx, c)
	if c.Postgres() != nil {
		err = errors.Join(err, c.Start(ctx, local.Postgres))
	}
	if _, absent := c.Process(local.Standby); absent == nil {
		err = errors.Join(err, c.Start(ctx, local.Standby))
	}
	return errors.Join(err, c.Start(ctx, c.ControlPlanes()...), c.Start(ctx, c.Brokers()...))
}

const (
	clockJump = "clock-jump"
	jump      = 2 * time.Minute // far beyond workload.Lifetime

	agingStream, agingCache = "chaos-max-age", "chaos-ttl"
)

// startExpiry starts the clients that notice records and keys which expire early.
func (l *load) startExpiry(ctx context.Context, c *local.Cluster, seed uint64) error {
	stream := control.LogSpec{Name: agingStream, MaxAge: new(control.Duration(workload.Lifetime))}
	if err := errors.Join(l.create(ctx, c, control.PresetStream, stream), l.create(ctx, c, control.PresetCache, control.LogSpec{Name: agingCache})); err != nil {
		return err
	}
	cfg := workload.Config{Log: agingStream, Pause: 2 * pause, Seed: seed, Connect: func(...client.Option) *client.Client { return l.client }}
	l.workloads = append(l.workloads, namedWorkload{"expiry", workload.StartExpiry(cfg, agingCache)})
	return nil
}

// jumpClock steps the clock of the broker that leads a log with a maximum age or with TTLs. In one
// case of three, the broker also restarts, so that it has never known the right time.
func (t target) jumpClock(ctx context.Context) (string, error) {
	if log := pick(t.rng, []string{agingStream, agingCache}); slices.Contains(t.run.load.builtIn, log) {
		shards, err := t.Await(ctx, log, local.Online)
		if err != nil {
			return "", err
		}
		t.broker = shards[0].Leader
	}
	step := pick(t.rng, []time.Duration{jump, jump, jump, -jump})
	detail, err := fmt.Sprintf("%s by %+.0fs", t.broker, step.Seconds()), t.SetClock(step, t.broker)
	if err == nil && t.rng.IntN(3) == 0 {
		return detail + ", restarted", errors.Join(t.Kill(ctx, t.broker), t.Start(ctx, t.broker))
	}
	return detail, err
}
