// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"margay.dev/bench/peers/peer"
)

const (
	replicas = 3
	// clustered is the suffix of the modes that serve three servers.
	clustered = "-r3"
)

// cluster is three servers, each a process of its own. A server is named after its client port.
type cluster struct {
	args  map[string][]string
	kills map[string]func()
}

func loopback(port string) string { return "127.0.0.1:" + port }

func startCluster(ctx context.Context, dir, mode string) (*cluster, error) {
	ports, err := peer.FreePorts(ctx, 2*replicas)
	if err != nil {
		return nil, err
	}
	var routes []string
	for _, port := range ports[replicas:] {
		routes = append(routes, "nats://"+loopback(port))
	}
	c := &cluster{args: map[string][]string{}, kills: map[string]func(){}}
	for i, name := range ports[:replicas] {
		c.args[name] = []string{"member", filepath.Join(dir, name), mode, name, ports[replicas+i], strings.Join(routes, ",")}
	}
	err = c.Start(ctx, c.names()...)
	if err == nil {
		err = retry(ctx, time.Second, c.probe)
	}
	if err != nil {
		return nil, errors.Join(err, c.stop())
	}
	return c, nil
}

// probe succeeds once the cluster can place a replicated stream.
func (c *cluster) probe(ctx context.Context) error {
	js, err := connect(c.names()[0])
	if err != nil {
		return err
	}
	defer js.Conn().Close()
	if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "probe", Replicas: replicas}); err != nil {
		return err
	}
	return js.DeleteStream(ctx, "probe")
}

func connect(name string) (jetstream.JetStream, error) {
	nc, err := nats.Connect(loopback(name), nats.NoReconnect())
	if err != nil {
		return nil, err
	}
	return jetstream.New(nc)
}

// retry calls try, with a timeout for each call, until it succeeds or a minute has passed.
func retry(ctx context.Context, timeout time.Duration, try func(context.Context) error) error {
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		attempt, cancel := context.WithTimeout(ctx, timeout)
		err := try(attempt)
		cancel()
		if err == nil || ctx.Err() != nil || time.Now().After(deadline) {
			return err
		}
	}
}

func (c *cluster) names() []string { return slices.Sorted(maps.Keys(c.args)) }

func (c *cluster) Start(ctx context.Context, names ...string) (err error) {
	for _, name := range names {
		if c.kills[name], err = peer.StartSelf(ctx, c.args[name]...); err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) Kill(_ context.Context, names ...string) error {
	for _, name := range names {
		if kill := c.kills[name]; kill != nil {
			kill()
		}
	}
	return nil
}

func (c *cluster) stop() error { return c.Kill(context.Background(), c.names()...) }

func serveCluster(ctx context.Context, o peer.ServeOptions) (*peer.Server, error) {
	if o.TLS {
		return nil, errors.New("the clustered modes do not support -tls")
	}
	c, err := startCluster(ctx, o.Dir, strings.TrimSuffix(o.Mode, clustered))
	if err != nil {
		return nil, err
	}
	return &peer.Server{Addr: "nats://" + loopback(c.names()[0]), Stop: c.stop}, nil
}

// member runs one server of a cluster until it is killed.
func member(args []string) error {
	if len(args) != 5 && len(args) != 6 {
		return errors.New("want DIR MODE PORT ROUTE_PORT ROUTES [ADVERTISED_ROUTE]")
	}
	opts, err := options(peer.ServeOptions{Dir: args[0], Mode: args[1], Addr: loopback(args[2])})
	if err != nil {
		return err
	}
	opts.ServerName, opts.Routes = args[2], server.RoutesFromStr(args[4])
	opts.Cluster = server.ClusterOpts{Name: "bench", Host: opts.Host}
	if len(args) == 6 {
		opts.Cluster.Advertise = args[5]
	}
	if opts.Cluster.Port, err = strconv.Atoi(args[3]); err != nil {
		return err
	}
	s, err := server.NewServer(opts)
	if err != nil {
		return fmt.Errorf("configure: %w", err)
	}
	s.Start()
	s.WaitForShutdown()
	return nil
}
