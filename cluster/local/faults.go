// SPDX-License-Identifier: Apache-2.0

package local

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/node/faults"
)

// ErrNoProcess is wrapped by the error for a name that the cluster does not have.
var ErrNoProcess = errors.New("no such process")

var (
	errNotRunning = errors.New("it is not running")
	errFrozen     = errors.New("it is frozen; resume it first")

	errProcessFaultsOnly = errors.New("inject fault: the cluster was started with ProcessFaultsOnly")
)

// target is anything that process faults apply to.
type target interface {
	start(context.Context) error
	kill(context.Context) error
	stop(context.Context) error
	wipe(context.Context) error
	setFrozen(bool) error
	describe() Process
}

func (c *Cluster) names() []string {
	names := slices.Concat(c.Brokers(), c.ControlPlanes())
	if c.database != nil {
		names = append(names, Postgres)
	}
	if c.standby != nil {
		names = append(names, Standby)
	}
	if len(c.gateways) > 0 {
		names = append(names, Gateway)
	}
	return names
}

func (c *Cluster) find(name string) (target, error) {
	for _, p := range c.processes() {
		if p.name == name {
			return p, nil
		}
	}
	if name == Postgres && c.database != nil {
		return c.database, nil
	}
	if name == Standby && c.standby != nil {
		return c.standby, nil
	}
	return nil, fmt.Errorf("%w %.100q: the cluster has %s", ErrNoProcess, name, strings.Join(c.names(), ", "))
}

// each applies do to the named processes concurrently. If a name is unknown, it does nothing.
func (c *Cluster) each(ctx context.Context, verb string, names []string, do func(target, context.Context) error) (err error) {
	targets := make([]target, len(names))
	for i, name := range names {
		if targets[i], err = c.find(name); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	for i, t := range targets {
		g.Go(func() error {
			if err := do(t, ctx); err != nil {
				return fmt.Errorf("%s %s: %w", verb, names[i], err)
			}
			return nil
		})
	}
	return g.Wait()
}

// Start starts those of the processes that are not running, and waits until all are ready.
func (c *Cluster) Start(ctx context.Context, names ...string) error {
	if err := c.followRotation(); err != nil {
		return err
	}
	return c.each(ctx, "start", names, target.start)
}

// Kill ends processes abruptly, as a crash does, and waits until they are gone.
func (c *Cluster) Kill(ctx context.Context, names ...string) error {
	return c.each(ctx, "kill", names, target.kill)
}

// Stop shuts processes down gracefully. It fails if one exits with an error.
func (c *Cluster) Stop(ctx context.Context, names ...string) error {
	return c.each(ctx, "stop", names, target.stop)
}

// Wipe kills processes and deletes their data. They stay down until [Cluster.Start].
func (c *Cluster) Wipe(ctx context.Context, names ...string) error {
	return c.each(ctx, "wipe", names, target.wipe)
}

// Freeze suspends processes with SIGSTOP. Their sockets stay open.
func (c *Cluster) Freeze(ctx context.Context, names ...string) error {
	return c.each(ctx, "freeze", names, func(t target, _ context.Context) error { return t.setFrozen(true) })
}

// Resume continues frozen processes.
func (c *Cluster) Resume(ctx context.Context, names ...string) error {
	return c.each(ctx, "resume", names, func(t target, _ context.Context) error { return t.setFrozen(false) })
}

// link is one direction of the path between two processes.
type link struct{ from, to *process }

// Partition drops all traffic between a and each of the others until [Cluster.Heal]. One process of
// each pair must be a broker, and the other a broker or a control plane. Clients still reach all.
func (c *Cluster) Partition(a string, others ...string) error { return c.cut(a, others, true) }

// Drop is a one-way [Cluster.Partition]: it drops only the traffic that from sends.
func (c *Cluster) Drop(from string, to ...string) error { return c.cut(from, to, false) }

func (c *Cluster) cut(from string, others []string, both bool) error {
	if c.cfg.ProcessFaultsOnly {
		return errProcessFaultsOnly
	}
	var links []link
	for _, to := range others {
		a, errA := c.find(from)
		b, errB := c.find(to)
		if err := errors.Join(errA, errB); err != nil {
			return err
		}
		p, _ := a.(*process)
		q, _ := b.(*process)
		if p == nil || q == nil || p == q || (p.faults == "" && q.faults == "") || from == Gateway || to == Gateway {
			return fmt.Errorf("partition %s from %s: want two brokers, or a broker and a control plane", from, to)
		}
		if links = append(links, link{p, q}); both {
			links = append(links, link{q, p})
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range links {
		c.cuts[l] = true
	}
	return c.writeCuts()
}

// LosePackets drops a fifth of the packets between a broker and the other servers until
// [Cluster.Heal]. Over TCP, a fifth of the reads and writes wait as for a retransmission.
func (c *Cluster) LosePackets(broker string) error {
	if c.cfg.ProcessFaultsOnly {
		return errProcessFaultsOnly
	}
	if _, err := c.broker(broker); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lossy = append(c.lossy, broker)
	return c.writeCuts()
}

// FilterTCP drops the TCP traffic from brokers to each other's peer and client ports until
// [Cluster.Heal], as a firewall does that admits only UDP there.
func (c *Cluster) FilterTCP() error {
	if c.cfg.ProcessFaultsOnly {
		return errProcessFaultsOnly
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.onlyUDP = true
	return c.writeCuts()
}

// Heal ends all partitions and packet loss, and opens blocked and filtered ports. It also resets links,
// silent addresses and slow lookups.
func (c *Cluster) Heal() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.cuts)
	c.lossy, c.blocked, c.onlyUDP = nil, nil, false
	return errors.Join(c.writeCuts(), c.healLinks())
}

// writeCuts updates the brokers' fault tables. The caller holds c.mu.
func (c *Cluster) writeCuts() error {
	for _, broker := range c.brokers() {
		for _, other := range c.processes() {
			var fault faults.Fault
			if c.cuts[link{broker, other}] {
				fault |= faults.DropSent
			}
			if c.cuts[link{other, broker}] {
				fault |= faults.DropReceived
			}
			if slices.Contains(c.lossy, broker.name) || slices.Contains(c.lossy, other.name) {
				fault |= faults.Lossy
			}
			for i, port := range other.ports {
				fault := fault
				if i == controlPort && other != broker && slices.Contains(c.blocked, other.name) {
					fault |= faults.DropSent | faults.DropReceived
				}
				if c.onlyUDP && i < controlPort && slices.Contains(c.brokers(), other) {
					fault |= faults.DropTCP
				}
				if err := faults.Set(broker.faults, port, fault); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// Disk is the simulated condition of a broker's disk.
type Disk byte

// The conditions of a disk.
const (
	DiskHealthy Disk = 0
	DiskSlow         = Disk(faults.SlowFlush)   // each flush takes 200 ms longer
	DiskStalled      = Disk(faults.StallFlush)  // no flush returns
	DiskFull         = Disk(faults.NoSpace)     // files cannot be created or grow
	DiskRemote       = Disk(faults.RemoteFlush) // each flush takes 2 ms longer, as on a network disk
)

// SetDisk sets the condition of the brokers' disks. It lasts across restarts.
func (c *Cluster) SetDisk(condition Disk, brokers ...string) error {
	return c.setEntry(faults.Disk, faults.Fault(condition), brokers)
}

// SetClock steps the brokers' wall clocks to an offset from the machine's, in whole seconds up to
// two minutes either way. It lasts across restarts.
func (c *Cluster) SetClock(offset time.Duration, brokers ...string) error {
	if offset.Abs() > 2*time.Minute || offset%time.Second != 0 {
		return fmt.Errorf("clock offset %v: want whole seconds from -2m to 2m", offset)
	}
	return c.setEntry(faults.Clock, faults.Fault(offset/time.Second), brokers)
}

func (c *Cluster) setEntry(entry int, fault faults.Fault, brokers []string) error {
	if c.cfg.ProcessFaultsOnly {
		return errProcessFaultsOnly
	}
	for _, name := range brokers {
		b, err := c.broker(name)
		if err == nil {
			err = faults.Set(b.faults, entry, fault)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *Cluster) broker(name string) (*process, error) {
	i := slices.Index(c.Brokers(), name)
	if i < 0 {
		return nil, fmt.Errorf("%w: %.100q is not a broker", ErrNoProcess, name)
	}
	return c.brokers()[i], nil
}
