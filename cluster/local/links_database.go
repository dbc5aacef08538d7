// SPDX-License-Identifier: Apache-2.0

package local

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"margay.dev/controlplane/pgserver"
	"margay.dev/internal/ports"
)

// databaseRelay is the relay through which the control planes reach a throwaway Postgres server.
type databaseRelay struct {
	server *pgserver.Server
	port   int
	stop   func()
}

// relayDatabases starts the relays, and puts their addresses into the control planes' URL.
func (c *Cluster) relayDatabases(context.Context) error {
	if c.network == nil || c.database == nil {
		return nil
	}
	servers := []*pgserver.Server{c.database.current()}
	if c.standby != nil {
		servers = append(servers, c.standby.current())
	}
	free, err := ports.Free(len(servers))
	if err != nil {
		return err
	}
	var direct, relayed []string
	for i, server := range servers {
		name := func() string { // a failover exchanges the names
			if c.database.current() == server {
				return Postgres
			}
			return Standby
		}
		stop, err := c.network.Forward(name, free[i], server.Port)
		if err != nil {
			return err
		}
		c.databaseRelays = append(c.databaseRelays, databaseRelay{server, free[i], stop})
		direct = append(direct, ports.Address(server.Port))
		relayed = append(relayed, ports.Address(free[i]))
	}
	c.cfg.PostgresURL = strings.Replace(c.cfg.PostgresURL, strings.Join(direct, ","), strings.Join(relayed, ","), 1)
	return nil
}

// relayedPorts returns the ports of the relays in front of a process or a database.
func (c *Cluster) relayedPorts(t target) []int {
	switch t := t.(type) {
	case *process:
		return t.allPorts()
	case interface{ current() *pgserver.Server }:
		for _, r := range c.databaseRelays {
			if r.server == t.current() {
				return []int{r.port}
			}
		}
	}
	return nil
}

// checkLink refuses an unknown end, and a link to a database that no relayed traffic would cross.
func (c *Cluster) checkLink(a, b string) error {
	for _, ends := range [][2]string{{a, b}, {b, a}} {
		name, other := ends[0], ends[1]
		if _, err := c.find(name); err != nil && name != Clients && name != SecondSite {
			return err
		}
		if (name == Postgres || name == Standby) && !slices.Contains(c.ControlPlanes(), other) {
			return fmt.Errorf("set link: %s has emulated links only to the control planes", name)
		}
	}
	return nil
}
