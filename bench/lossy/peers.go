// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"margay.dev/bench/internal/launch"
	"margay.dev/cluster/local"
)

// measureCluster runs a workload on three brokers that reach each other's peer ports across the link.
func measureCluster(ctx context.Context, binaries, dir, peers, congestion string, workload []string) (_ map[string]any, err error) {
	// A local cluster listens on 127.0.0.1, so the link must reflect packets to that address.
	if err := os.WriteFile("/proc/sys/net/ipv4/conf/"+device+"/route_localnet", []byte("1"), 0o600); err != nil {
		return nil, fmt.Errorf("route loopback addresses across the link: %w", err)
	}
	route := []string{"ip", "route", "replace", farAddress, "dev", device, "src", "127.0.0.1", "congctl", congestion}
	if _, err := launch.Run(ctx, launch.Command{Argv: route}); err != nil {
		return nil, err
	}
	binary := filepath.Join(binaries, "margay")
	c, err := local.Up(ctx, local.Config{
		Binary: binary, Dir: filepath.Join(dir, "data"), ProcessFaultsOnly: true, RebalanceAfter: "off",
		Settings: []string{"cluster.peer_transport=" + peers, "cluster.peer_advertise=" + farAddress},
	})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Down()) }()
	return drive(ctx, binary, c.ContextFile(), workload)
}
