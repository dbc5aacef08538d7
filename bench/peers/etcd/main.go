// SPDX-License-Identifier: Apache-2.0

// Command etcd serves or drives one or three embedded etcd members for comparison with Margay.
package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/etcd/server/v3/embed"

	"margay.dev/bench/peers/peer"
)

func main() {
	if isMember() {
		fmt.Fprintln(os.Stderr, "etcd member:", member(os.Args[2], os.Args[3], os.Args[4], os.Args[5]))
		os.Exit(peer.ExitFailed)
	}
	os.Exit(peer.Main(self()))
}

func self() peer.Peer {
	return peer.Peer{Name: "etcd", Modes: []string{modeAlways, modeCluster}, Serve: serve, Drive: drive}
}

// modeAlways serves one member, which replies once its log is flushed.
const modeAlways = "always"

const startTimeout = time.Minute

func serve(ctx context.Context, o peer.ServeOptions) (*peer.Server, error) {
	if o.Mode == modeCluster {
		return serveCluster(ctx, o.Dir)
	}
	e, err := embed.StartEtcd(config(o))
	if err != nil {
		return nil, fmt.Errorf("start: %w", err)
	}
	stop := func() error {
		e.Close()
		return nil
	}
	select {
	case <-e.Server.ReadyNotify():
	case err := <-e.Err():
		return nil, errors.Join(fmt.Errorf("start: %w", err), stop())
	case <-time.After(startTimeout):
		return nil, errors.Join(fmt.Errorf("start: not ready after %v", startTimeout), stop())
	}
	return &peer.Server{Addr: e.Clients[0].Addr().String(), Ended: e.Server.StopNotify(), Stop: stop}, nil
}

func config(o peer.ServeOptions) *embed.Config {
	c := embed.NewConfig()
	c.Name = "peer"
	c.Dir = filepath.Join(o.Dir, "etcd") // etcd requires specific directory permissions
	c.ListenClientUrls = []url.URL{{Scheme: "http", Host: o.Addr}}
	c.AdvertiseClientUrls = c.ListenClientUrls
	c.ListenPeerUrls = []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}} // no peer will connect
	c.AdvertisePeerUrls = c.ListenPeerUrls
	c.InitialCluster = c.InitialClusterFromName(c.Name)
	c.LogLevel = "panic" // it logs a normal stop as an error
	c.EnableGRPCGateway = false
	c.QuotaBackendBytes = 8 << 30 // the default 2 GiB would end a long run
	// Do not log slow puts during a run.
	c.WarningApplyDuration, c.WarningUnaryRequestDuration = time.Minute, time.Minute
	return c
}
