// SPDX-License-Identifier: Apache-2.0

package local

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"margay.dev/cluster/internal/relay"
	"margay.dev/internal/child"
	"margay.dev/internal/ports"
	"margay.dev/node/faults"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// This file holds the faults that only a cluster of the store [Joined] has.

// controlPort is the index of a joined node's control port in process.ports.
const controlPort = 2

var errNotJoined = errors.New("inject fault: it needs the joined store")

// nodes returns the named joined nodes.
func (c *Cluster) nodes(names ...string) (nodes []*process, err error) {
	if c.cfg.Store != Joined {
		return nil, errNotJoined
	}
	for _, name := range names {
		p, err := c.broker(name)
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, p)
	}
	return nodes, nil
}

// ControlOf returns a client that reaches only one joined node's instance. The caller must close it.
func (c *Cluster) ControlOf(name string) (*control.Client, error) {
	nodes, err := c.nodes(name)
	if err != nil {
		return nil, err
	}
	cfg := c.context.Client()
	cfg.Address = "https://" + ports.Address(nodes[0].ports[controlPort])
	cfg.TLS = c.trustByName(name) // with a server name, a client does not learn the other instances
	return control.NewClient(cfg)
}

func (c *Cluster) trustByName(name string) *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(c.Context().CA)) // the cluster's own client has checked it
	return &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: roots, ServerName: name}
}

// SetCatalogDisk sets the condition of the disk under the joined nodes' copies of the catalog. Only
// [DiskStalled] and [DiskFull] have an effect. It lasts across restarts.
func (c *Cluster) SetCatalogDisk(condition Disk, names ...string) error {
	if _, err := c.nodes(names...); err != nil {
		return err
	}
	return c.setEntry(faults.CatalogDisk, faults.Fault(condition), names)
}

// BlockControlPort drops the other nodes' traffic to a joined node's control port until [Cluster.Heal].
// The node's own connections, replication and clients are not affected.
func (c *Cluster) BlockControlPort(name string) error {
	if c.cfg.ProcessFaultsOnly {
		return errProcessFaultsOnly
	}
	if _, err := c.nodes(name); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.blocked = append(c.blocked, name)
	return c.writeCuts()
}

// RotateAddresses gives each of the stopped joined nodes the client, peer and control ports of the next,
// and the last one those of the first. [Cluster.Context] thus stays valid. It also ends all partitions.
func (c *Cluster) RotateAddresses(names ...string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	nodes, err := c.nodes(names...)
	if err != nil {
		return err
	}
	brokers := slices.Clone(c.brokers())
	for i, p := range nodes {
		if p.run.Load().alive() {
			return fmt.Errorf("change the address of %s: it is running", p.name)
		}
		brokers[slices.Index(brokers, p)] = p.at(nodes[(i+1)%len(nodes)].ports)
	}
	c.brokerList.Store(&brokers)
	clear(c.cuts) // they refer to the replaced processes
	return c.writeCuts()
}

// at returns a stopped copy of a joined node with other ports. A process's own never change, because
// they are read without a lock.
func (p *process) at(listen []int) *process {
	var pairs []string
	for i, port := range p.ports {
		pairs = append(pairs, ports.Address(port), ports.Address(listen[i]))
		pairs = append(pairs, relay.Hidden(port).String(), relay.Hidden(listen[i]).String())
	}
	moved := &process{name: p.name, data: p.data, http: p.http, kafka: p.kafka, registry: p.registry, env: p.env, ports: listen, faults: p.faults, invitation: p.invitation}
	moved.network = p.network
	for _, arg := range p.argv {
		moved.argv = append(moved.argv, strings.NewReplacer(pairs...).Replace(arg))
	}
	return moved
}

// Remove kills a joined node and removes it from the cluster. Its directory is set aside for
// [Cluster.ReturnRemoved], so the next [Cluster.Start] joins as a new member with the same name.
func (c *Cluster) Remove(ctx context.Context, name string) error {
	nodes, err := c.nodes(name)
	if err != nil {
		return err
	}
	if err := c.Kill(ctx, name); err != nil {
		return err
	}
	err = poll(ctx, "the removal of "+name, func() error { // refused until the node counts as down
		if err := c.Control().RemoveNode(ctx, name); !errors.Is(err, code.NotFound) { // a response may be lost
			return err
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := os.RemoveAll(nodes[0].removedDir()); err != nil {
		return err
	}
	return os.Rename(nodes[0].data, nodes[0].removedDir())
}

func (p *process) removedDir() string { return p.data + ".removed" }

// ReturnRemoved runs the directory that [Cluster.Remove] has set aside while during runs. If recovered is
// set, it first runs `margay node recover` there, and the process begins without a network. It has new
// ports, which no client knows, and may exit at any time. Its log is NAME.removed.log.
func (c *Cluster) ReturnRemoved(ctx context.Context, name string, recovered bool, during func() error) error {
	nodes, err := c.nodes(name)
	if err != nil {
		return err
	}
	free, err := ports.Free(3)
	if err != nil {
		return err
	}
	former := &process{name: name, data: nodes[0].removedDir(), ports: free, network: c.network}
	former.env = append(child.Environ(), "XDG_CONFIG_HOME="+former.data+".config")
	former.argv = []string{
		c.cfg.Binary, "serve", "--data", former.data, "--listen", c.listenAddress(free[0]), "--http", "127.0.0.1:0", "--output", "json",
		"--set", "cluster.peer_listen=" + c.listenAddress(free[1]), "--set", "cluster.control_listen=" + c.listenAddress(free[controlPort]),
	}
	former.advertiseRelays()
	if recovered {
		cmd := exec.CommandContext(ctx, c.cfg.Binary, "node", "recover", "--force", "--data", former.data)
		cmd.Env = former.env
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("recover the removed %s: %w: %s", name, err, out)
		}
		err = c.spawnIsolated(ctx, former)
	} else {
		_, err = former.spawn(ctx)
	}
	if err == nil {
		err = during()
	}
	ending, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
	defer cancel()
	return errors.Join(err, former.kill(ending))
}

// isolation is long enough for a recovered node to elect itself.
const isolation = 3 * time.Second

// spawnIsolated starts a process that reaches no other at first. A removed node would otherwise learn of
// its removal, and exit, before it could offer its catalog.
func (c *Cluster) spawnIsolated(ctx context.Context, p *process) error {
	p.faults = p.data + ".faults"
	p.argv = append(p.argv, "--faults", p.faults)
	setAll := func(fault faults.Fault) (err error) {
		for _, other := range c.processes() {
			for _, port := range other.ports {
				err = errors.Join(err, faults.Set(p.faults, port, fault))
			}
		}
		return err
	}
	if err := faults.Create(p.faults); err != nil {
		return err
	}
	if err := setAll(faults.DropSent | faults.DropReceived); err != nil {
		return err
	}
	if _, err := p.spawn(ctx); err != nil {
		return err
	}
	if !wait.Sleep(ctx, isolation) {
		return ctx.Err()
	}
	return setAll(0)
}
