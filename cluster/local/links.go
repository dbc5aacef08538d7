// SPDX-License-Identifier: Apache-2.0

package local

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"margay.dev/cluster/internal/relay"
	"margay.dev/internal/netem"
	"margay.dev/internal/ports"
	"margay.dev/node/faults"
)

// This file holds the faults that need [Config.Links].

// Clients is the end of a link that stands for all programs outside the cluster, the caller included.
const Clients = relay.Clients

// SecondSite is the end of a link that stands for the processes of [Cluster.PlaceAtSecondSite].
const SecondSite = "second-site"

// Link is the delay, rate, loss and MTU of each direction of a link. A cluster allows a delay of 2 s.
type Link = netem.Link

const (
	maxLinkDelay   = 2 * time.Second  // with more, a stream has too few chunks in flight to reach its rate
	maxLookupDelay = 25 * time.Second // fits an entry of the fault table
)

var errNoLinks = errors.New("the cluster has no emulated links: start it with --links, or Config.Links in Go")

// validateLinks refuses settings that would lead traffic around the relays.
func (c Config) validateLinks() error {
	for _, setting := range c.Settings {
		key, _, _ := strings.Cut(setting, "=")
		if c.Links && (strings.HasSuffix(key, "listen") || strings.HasSuffix(key, "advertise")) {
			return fmt.Errorf("setting %.100q: a cluster with links chooses its own addresses", key)
		}
	}
	return nil
}

// listenAddress returns the address to bind for a server that others reach at a port of 127.0.0.1.
func (c *Cluster) listenAddress(port int) string {
	if c.network != nil {
		return relay.Hidden(port).String()
	}
	return ports.Address(port)
}

// planLinks makes a broker advertise its relays and look up names.
func (c *Cluster) planLinks(p *process) error {
	if c.network == nil {
		return nil
	}
	p.advertiseRelays()
	return faults.Set(p.faults, faults.Names, faults.NamesWanted)
}

func (p *process) advertiseRelays() {
	if p.network != nil {
		p.argv = append(p.argv, "--advertise", "127.0.0.1", "--set", "cluster.peer_advertise=127.0.0.1")
	}
}

// allPorts returns each port on which the process listens.
func (p *process) allPorts() []int {
	all := slices.Clone(p.ports)
	_, web, _ := strings.Cut(p.http, "://")
	for _, address := range []string{web, p.kafka, p.registry} {
		if a, err := netip.ParseAddrPort(address); err == nil && !slices.Contains(all, int(a.Port())) {
			all = append(all, int(a.Port()))
		}
	}
	return all
}

// startRelays serves the ports until the run exits, so that a stopped process refuses connections.
func (p *process) startRelays(r *execution) (err error) {
	if p.network == nil {
		return nil
	}
	if len(p.ports) >= controlPort { // only a broker has ports for both clients and peers
		p.network.AddBroker(p.name, p.ports[:controlPort])
	}
	if r.relays, err = p.network.Serve(p.name, r.PID(), p.allPorts()); err != nil {
		return errors.Join(err, r.Signal(os.Kill))
	}
	go func() {
		<-r.Exited()
		r.stopRelays()
	}()
	return nil
}

// stopRelays returns once the ports of an ended run are free.
func (r *execution) stopRelays() {
	if r != nil && r.relays != nil {
		r.relays()
	}
}

// SetLink replaces the link between a and each of the others, in both directions. Each name is a broker,
// a control plane, [Postgres], [Standby], [Gateway] or [Clients]. The link applies to open connections
// too, and lasts across restarts until [Cluster.Heal].
// An MTU also drops the larger TCP segments between two brokers. Other TCP connections adapt to it.
// It needs [Config.Links]. After an error, no link has changed.
func (c *Cluster) SetLink(l Link, a string, others ...string) error {
	if c.network == nil {
		return errNoLinks
	}
	if l.Delay > maxLinkDelay {
		return fmt.Errorf("set link: delay %v: want at most %v", l.Delay, maxLinkDelay)
	}
	if len(others) == 0 || slices.Contains(others, a) {
		return errors.New("set link: want two different ends")
	}
	for _, b := range others {
		if err := c.checkLink(a, b); err != nil {
			return err
		}
	}
	for _, b := range others {
		for _, path := range []*netem.Path{c.network.Path(a, b), c.network.Path(b, a)} {
			if err := path.Set(l); err != nil {
				return fmt.Errorf("set link: %w", err)
			}
		}
	}
	return nil
}

// PlaceAtSecondSite gives a client's process the links of [SecondSite], until release is called. Without
// [Config.Links], it does nothing.
func (c *Cluster) PlaceAtSecondSite(pid int) (release func(), err error) {
	if c.network == nil {
		return func() {}, nil
	}
	return c.network.Serve(SecondSite, pid, nil)
}

// CutSecondSite stops all traffic of [SecondSite] until [Cluster.Heal]. It needs [Config.Links].
func (c *Cluster) CutSecondSite() error {
	if c.network == nil {
		return errNoLinks
	}
	c.network.Cut(SecondSite)
	return nil
}

// Silence makes addresses stop responding until [Cluster.Heal]. Each is a HOST:PORT of the cluster, or the
// name of a process for all of its addresses. Connections that the process dials are not affected. It
// needs [Config.Links].
func (c *Cluster) Silence(addresses ...string) error {
	return c.eachPort(addresses, c.network.Silence)
}

// Hold keeps the data that open connections send to addresses, which are as for [Cluster.Silence].
// [Cluster.Heal] delivers it, even if its sender has gone. New connections are not affected, so a request
// can arrive after its retry. It needs [Config.Links].
func (c *Cluster) Hold(addresses ...string) error { return c.eachPort(addresses, c.network.Hold) }

// eachPort calls do for the ports of the addresses, or for none if one is unknown.
func (c *Cluster) eachPort(addresses []string, do func(port int)) error {
	if c.network == nil {
		return errNoLinks
	}
	var all []int
	for _, address := range addresses {
		found, err := c.portsAt(address)
		if err != nil {
			return err
		}
		all = append(all, found...)
	}
	for _, port := range all {
		do(port)
	}
	return nil
}

func (c *Cluster) portsAt(address string) ([]int, error) {
	for _, p := range c.processes() {
		for _, port := range p.allPorts() {
			if address == ports.Address(port) {
				return []int{port}, nil
			}
		}
	}
	t, err := c.find(address)
	if err != nil {
		return nil, err
	}
	return c.relayedPorts(t), nil
}

// SlowLookups makes the brokers' nameserver respond after a delay, in steps of 100 ms up to 25 s. It lasts
// across restarts until [Cluster.Heal]. It needs [Config.Links], with which a broker looks up a name
// whenever it dials a peer or a control plane. For a client in Go, see [faults.Resolver].
func (c *Cluster) SlowLookups(delay time.Duration, brokers ...string) error {
	switch {
	case c.network == nil:
		return errNoLinks
	case c.cfg.ProcessFaultsOnly:
		return errProcessFaultsOnly
	case delay < 0 || delay > maxLookupDelay || delay%faults.LookupStep != 0:
		return fmt.Errorf("lookup delay %v: want a multiple of %v up to %v", delay, faults.LookupStep, maxLookupDelay)
	}
	return c.setEntry(faults.LookupDelay, faults.Fault(delay/faults.LookupStep), brokers)
}

// entry returns an entry of the process's fault table, or zero if it has no table.
func (p *process) entry(i int) faults.Fault {
	table, err := os.ReadFile(p.faults)
	if err != nil || i >= len(table) {
		return 0
	}
	return faults.Fault(table[i])
}

func (c *Cluster) healLinks() (err error) {
	if c.network == nil {
		return nil
	}
	c.network.Heal()
	for _, b := range c.brokers() {
		err = errors.Join(err, faults.Set(b.faults, faults.LookupDelay, 0))
	}
	return err
}

func (c *Cluster) describeLinks(t target, d *Process) {
	if c.network == nil {
		return
	}
	d.Links = c.network.Links(d.Name)
	if p, ok := t.(*process); ok {
		d.LookupDelay = time.Duration(p.entry(faults.LookupDelay)) * faults.LookupStep
	}
	for _, port := range c.relayedPorts(t) {
		if c.network.Silent(port) {
			d.Silent = append(d.Silent, ports.Address(port))
		}
	}
}
