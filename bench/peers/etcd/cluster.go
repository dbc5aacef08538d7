// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"go.etcd.io/etcd/server/v3/embed"

	"margay.dev/bench/peers/peer"
)

// modeCluster serves three members, each a process of its own.
const modeCluster, members = modeAlways + "-r3", 3

func loopback(port string) string { return "127.0.0.1:" + port }

// serveCluster starts the members and returns the leader's address, which saves clients a hop.
func serveCluster(ctx context.Context, dir string) (*peer.Server, error) {
	ports, err := peer.FreePorts(ctx, 2*members)
	if err != nil {
		return nil, err
	}
	var initial []string
	for _, port := range ports[members:] {
		initial = append(initial, port+"=http://"+loopback(port))
	}
	var kills []func()
	s := &peer.Server{Stop: func() error {
		for _, kill := range kills {
			kill()
		}
		return nil
	}}
	for i, port := range ports[:members] {
		kill, err := peer.StartSelf(ctx, "member", filepath.Join(dir, port), port, ports[members+i], strings.Join(initial, ","))
		if err != nil {
			return nil, errors.Join(err, s.Stop())
		}
		kills = append(kills, kill)
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		if s.Addr, err = leader(ctx, ports[:members]); s.Addr != "" {
			return s, nil
		}
	}
	return nil, errors.Join(fmt.Errorf("wait for a leader: %w", ctx.Err()), err, s.Stop())
}

// leader returns the leader's address if there is a leader and all members respond.
func leader(ctx context.Context, ports []string) (addr string, _ error) {
	for _, port := range ports {
		c, err := dial(ctx, loopback(port))
		if err != nil {
			return "", err
		}
		status, err := c.Status(ctx, loopback(port))
		if err = errors.Join(err, c.Close()); err != nil {
			return "", err
		}
		if status.Leader == status.Header.MemberId {
			addr = loopback(port)
		}
	}
	return addr, nil
}

// isMember reports whether serveCluster started this process.
func isMember() bool { return len(os.Args) == 6 && os.Args[1] == "member" }

// member runs one member, named after its peer port, until it fails or is killed.
func member(dir, port, peerPort, initial string) error {
	c := config(peer.ServeOptions{Dir: dir, Addr: loopback(port)})
	c.Name, c.InitialCluster = peerPort, initial
	c.ListenPeerUrls = []url.URL{{Scheme: "http", Host: loopback(peerPort)}}
	c.AdvertisePeerUrls = c.ListenPeerUrls
	e, err := embed.StartEtcd(c)
	if err != nil {
		return err
	}
	return <-e.Err()
}
