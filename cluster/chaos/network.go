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

	"margay.dev/cluster/internal/relay"
	"margay.dev/cluster/local"
)

// This file holds the faults that need emulated links.

const (
	// lookupDelay is the time of a lookup whose first nameserver is dead.
	lookupDelay = 5 * time.Second
	// holdTime lets senders abandon their held connections, and retry on new ones.
	holdTime = 8 * time.Second
)

func networkKinds() []kind {
	serves := target.awaitProgress
	return []kind{
		{name: "wan", inject: target.spreadOut, await: serves, links: true, offline: true, background: true},
		{name: "slow-link", inject: target.slowPeers, await: serves, links: true, offline: true, overlaps: true},
		{name: thinLink, inject: target.thinLink, links: true, alone: true},
		{name: "mtu", inject: target.lowerMTU, await: serves, links: true, offline: true, overlaps: true},
		{name: largeTCP, inject: target.dropLargeTCP, await: serves, links: true, alone: true},
		{name: "slow-lookups", inject: target.slowLookups, await: target.awaitReplicas, links: true},
		{name: "silence", inject: target.silence, links: true, offline: true, overlaps: true, blocksClients: true},
		{name: "late-packets", inject: target.delayPackets, await: serves, links: true, offline: true, overlaps: true},
		{name: "late-data", inject: target.holdConnections, links: true, offline: true, blocksClients: true},
		{name: lateRequests, inject: target.delayRequests, background: true},
	}
}

// usesLinks reports whether the run needs the relays. They cost CPU, so other runs have none.
func (c *Config) usesLinks() bool {
	return slices.ContainsFunc(c.deck(), func(k kind) bool { return k.links })
}

// resolveLinks leaves out the faults that need links if the system or a setting rules those out. It fails
// instead if the caller has named such a fault.
func (c *Config) resolveLinks() error {
	c.noLinks = nil
	if !c.usesLinks() {
		return nil
	}
	_, err := relay.New()
	if err == nil {
		err = c.cluster(".").Validate()
	}
	if len(c.Faults) > 0 {
		return err
	}
	c.noLinks = err
	return nil
}

// omissions describes the default faults and checks that the run cannot have.
func (c *Config) omissions() []string {
	switch {
	case c.noLinks != nil:
		var names []string
		for _, k := range kinds() {
			if k.links && (!k.site || c.SecondSite) {
				names = append(names, k.name)
			}
		}
		return []string{fmt.Sprintf("the faults %s: %v", strings.Join(names, ", "), c.noLinks)}
	case c.has(thinLink) && c.Workload != "" && len(c.Program) > 0:
		return []string{"the rate on a thin link: the program shares that link"}
	}
	return nil
}

// drawBackground returns the faults on top of which a round runs. Each occurs in one of three rounds,
// because it matters most during a failover.
func drawBackground(rng *rand.Rand, deck []kind, r round) (background []kind) {
	first := r.kinds[0]
	for _, k := range deck {
		if k.background && !first.alone && k.name != first.name && rng.IntN(3) == 0 {
			background = append(background, k)
		}
	}
	return background
}

func (t target) awaitProgress(ctx context.Context) error {
	return t.run.load.builtInOnly().progress(ctx)
}

func (t target) awaitReplicas(ctx context.Context) error {
	if err := t.awaitProgress(ctx); err != nil {
		return err
	}
	return t.Settle(ctx, t.run.load.logs()...)
}

// ends returns the clients and all of Margay's processes.
func (t target) ends() []string {
	ends := slices.Concat(t.Brokers(), t.ControlPlanes(), []string{local.Clients})
	if t.Gateway() != "" {
		ends = append(ends, local.Gateway)
	}
	return ends
}

// linkAll sets the link between every two of the ends.
func (t target) linkAll(l local.Link, ends []string) (err error) {
	for i := 1; i < len(ends); i++ {
		err = errors.Join(err, t.SetLink(l, ends[i], ends[:i]...))
	}
	return err
}

func (t target) spreadOut(context.Context) (string, error) {
	l := local.Link{Delay: time.Duration(pick(t.rng, []int{5, 20, 40})) * time.Millisecond, Rate: 10e6, Loss: 0.005}
	err := t.linkAll(l, t.ends())
	if t.Postgres() != nil {
		zone := l // a control plane runs in the region of its database
		zone.Delay = 2 * time.Millisecond
		err = errors.Join(err, t.SetLink(zone, local.Postgres, t.ControlPlanes()...))
	}
	return "all links: " + l.String(), err
}

func (t target) slowPeers(context.Context) (string, error) {
	l := local.Link{Delay: 10 * time.Millisecond, Rate: 1e6, Loss: 0.02}
	return fmt.Sprintf("%s to the other brokers: %v", t.broker, l), t.SetLink(l, t.broker, without(t.Brokers(), t.broker)...)
}

func (t target) lowerMTU(context.Context) (string, error) {
	return t.linkBroker(local.Link{MTU: pick(t.rng, []int{1280, 1340, 1400})})
}

func (t target) delayPackets(context.Context) (string, error) {
	return t.linkBroker(local.Link{Late: 0.1})
}

func (t target) linkBroker(l local.Link) (string, error) {
	return fmt.Sprintf("%s: %v", t.broker, l), t.SetLink(l, t.broker, without(t.ends(), t.broker)...)
}

// slowLookups also restarts the broker, because only a dial looks up a name.
func (t target) slowLookups(ctx context.Context) (string, error) {
	if err := t.SlowLookups(lookupDelay, t.Brokers()...); err != nil {
		return "", err
	}
	return fmt.Sprintf("%v each; %s restarted", lookupDelay, t.broker), errors.Join(t.Kill(ctx, t.broker), t.Start(ctx, t.broker))
}

func (t target) silence(context.Context) (string, error) {
	planes := t.ControlPlanes()
	switch draw := t.rng.IntN(3); {
	case draw == 0 && len(planes) > 1:
		name := pick(t.rng, planes)
		return name, t.Silence(name)
	case draw == 1:
		p, _ := t.Process(t.broker) // the name exists
		return t.broker + " for clients", t.Silence(p.Address)
	}
	return t.broker, t.Silence(t.broker)
}

func (t target) holdConnections(context.Context) (string, error) {
	err := t.Hold(t.broker)
	t.run.pause(holdTime)
	return "on the open connections to " + t.broker, err
}
