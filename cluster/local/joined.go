// SPDX-License-Identifier: Apache-2.0

package local

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"margay.dev/internal/child"
	"margay.dev/internal/ports"
	"margay.dev/node"
	"margay.dev/wire/control"
)

// This file runs a cluster of the store [Joined]. Its brokers are nodes of `margay serve`.

// planNode returns a node that joins whenever it starts on an empty directory.
func (c *Cluster) planNode(name string, client, peer int) (*process, error) {
	free, err := ports.Free(1)
	if err != nil {
		return nil, err
	}
	p := &process{name: name, data: filepath.Join(c.cfg.Dir, name), ports: []int{client, peer, free[0]}, network: c.network}
	p.env = append(child.Environ(), "XDG_CONFIG_HOME="+p.data+".config") // so that the user's contexts stay as they are
	p.argv = []string{
		c.cfg.Binary, "serve", "--name", name, "--listen", c.listenAddress(client), "--output", "json",
		"--set", "cluster.peer_listen=" + c.listenAddress(peer), "--set", "cluster.control_listen=" + c.listenAddress(free[0]),
	}
	for key, value := range map[string]string{"heal_after": c.cfg.HealAfter, "rebalance_after": c.cfg.RebalanceAfter} {
		if strings.EqualFold(value, "off") {
			value = "0s"
		}
		if value != "" {
			p.argv = append(p.argv, "--set", "cluster."+key+"="+value)
		}
	}
	p.invitation = func(ctx context.Context) (token string, err error) {
		if _, err := os.Stat(node.MemberDir(p.data)); err == nil || c.Control() == nil { // the first node starts alone
			return "", nil
		}
		if first := c.firstInvitation.Swap(nil); first != nil {
			return *first, nil
		}
		err = poll(ctx, "an invitation", func() error {
			i, err := c.Control().Invite(ctx, control.InvitationRequest{})
			token = i.Token
			return err
		})
		return token, err
	}
	return p, nil
}

// found starts the first node and makes it a cluster.
func (c *Cluster) found(ctx context.Context) error {
	first := c.brokers()[0]
	if err := c.Start(ctx, first.name); err != nil {
		return err
	}
	single, err := control.LoadContext(filepath.Join(first.data, "context.yaml"))
	if err != nil {
		return err
	}
	c.context.CA, c.context.APIKey = single.CA, single.APIKey
	cfg := single.Client()
	cfg.Timeout = patience
	client, err := control.NewClient(cfg)
	if err != nil {
		return err
	}
	defer client.Close()
	i, err := client.Invite(ctx, control.InvitationRequest{})
	c.firstInvitation.Store(&i.Token)
	return err
}

// instanceURLs returns the URLs of the joined nodes' instances, with commas between them.
func (c *Cluster) instanceURLs() string {
	var urls []string
	for _, b := range c.brokers() {
		urls = append(urls, "https://"+ports.Address(b.ports[controlPort]))
	}
	return strings.Join(urls, ",")
}

// checkVoters returns an error until the catalog has as many voters as the nodes allow. A fault before
// that might stop its only voter.
func (c *Cluster) checkVoters(nodes []control.NodeDocument) error {
	if c.cfg.Store != Joined {
		return nil
	}
	var staying, voters int
	for _, n := range nodes {
		if !n.Draining {
			staying++
		}
		if n.Voter {
			voters++
		}
	}
	if voters%2 == 0 || (voters < 5 && staying >= voters+2) {
		return fmt.Errorf("%d of %d nodes vote on the catalog", voters, staying)
	}
	return nil
}
