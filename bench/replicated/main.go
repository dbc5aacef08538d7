// SPDX-License-Identifier: Apache-2.0

// Command replicated starts three brokers for bench/versus. It either serves until its input ends,
// or takes one measurement and prints it as JSON.
//
//	replicated serve|steady|failover|full-failover|shards|create|logs|move|restart|rebuild -margay BINARY -dir DIR [flags]
//	replicated tier-publish|tier-replay|tier-memory|tier-rebuild -margay BINARY -dir DIR [flags]
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"margay.dev/bench/internal/program"
	"margay.dev/bench/internal/serve"
	"margay.dev/client"
	"margay.dev/cluster/local"
	margay "margay.dev/node"
)

func main() { program.Main("replicated", run) }

// bench is a cluster and the parameters of its measurement.
type bench struct {
	*local.Cluster
	dir              string
	transport, peers string
	streams          int
	kills, keys, n   int
	mebibytes, size  int
	tier             margay.Tier
	idle             time.Duration
}

func run(ctx context.Context, args []string, out, _ io.Writer) (err error) {
	var b bench
	var cfg local.Config
	fs := flag.NewFlagSet("replicated", flag.ExitOnError)
	fs.StringVar(&cfg.Binary, "margay", "bin/margay", "the margay binary")
	fs.StringVar(&cfg.Dir, "dir", "", "a new directory for the cluster")
	fs.StringVar(&cfg.Store, "store", local.Embedded, "embedded, postgres or joined")
	fs.StringVar(&b.transport, "transport", "quic", "the clients' transport: quic or tls")
	fs.StringVar(&b.peers, "peers", "", "the transport between brokers: quic or tls (default: the binary's own)")
	fs.IntVar(&b.kills, "kills", 20, "failover: leaders to kill")
	fs.IntVar(&b.keys, "keys", 0, "failover: use a cache with this many keys instead of a stream")
	fs.IntVar(&b.streams, "streams", 24, "full-failover: number of streams, with one shard each")
	fs.IntVar(&b.n, "n", 2000, "shards, create, logs: number of shards or logs")
	fs.DurationVar(&b.idle, "idle", 5*time.Second, "how long to measure the undisturbed cluster")
	fs.IntVar(&b.mebibytes, "mib", 1024, "rebuild, tier-*, full-failover: size of a stream in MiB")
	fs.IntVar(&b.size, "size", 128, "tier-publish: bytes of a record")
	fs.Func("set", "a setting for every broker, as KEY=VALUE", func(s string) error {
		cfg.Settings = append(cfg.Settings, s)
		return nil
	})
	modes := map[string]func(context.Context) (any, error){
		"serve": b.serve, "steady": b.steady, "failover": b.failover, "shards": b.shards, "create": b.create, "logs": b.logs,
		"full-failover": b.fullFailover,
		"move":          b.withStream(1, b.move), "restart": b.withStream(3, b.restart), "rebuild": b.withStream(1, b.rebuild),
		"tier-publish": b.withTier((*tiering).publishCost), "tier-replay": b.withTier((*tiering).coldReplay),
		"tier-memory": b.withTier((*tiering).memory), "tier-rebuild": b.withTier((*tiering).rebuildLocal),
	}
	if len(args) == 0 || modes[args[0]] == nil {
		return errors.New("want serve, steady, failover, full-failover, shards, create, logs, move, restart, rebuild, tier-publish, tier-replay, " +
			"tier-memory or tier-rebuild; -h after it lists the flags")
	}
	if err := fs.Parse(args[1:]); err != nil {
		return err
	}
	if b.n < 1 || (b.n < 10 && args[0] != "logs") || b.idle <= 0 {
		return errors.New("-n must be at least 10 (1 for logs) and -idle above 0")
	}
	if strings.HasPrefix(args[0], "tier-") {
		if b.size < 1 || b.mebibytes < 16 {
			return errors.New("-size must be at least 1, and -mib at least 16")
		}
		if cfg.Dir, err = filepath.Abs(cfg.Dir); err != nil {
			return err
		}
		b.tier, cfg.Settings = tierSettings(cfg.Settings, filepath.ToSlash(cfg.Dir))
	}
	if args[0] == "full-failover" && (b.streams < 1 || b.mebibytes < 0 || b.mebibytes > 250) {
		return errors.New("-streams must be at least 1, and -mib 0 to 250, which one segment holds")
	}
	b.dir = cfg.Dir
	cfg.ProcessFaultsOnly = args[0] != "logs"
	if b.peers != "" {
		cfg.Settings = append(cfg.Settings, "cluster.peer_transport="+b.peers)
	}
	if b.Cluster, err = local.Up(ctx, cfg); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.Down()) }()
	result, err := modes[args[0]](ctx)
	if err != nil || result == nil {
		return err
	}
	return json.NewEncoder(out).Encode(result)
}

func (b *bench) serve(ctx context.Context) (any, error) {
	ctx, cancel := serve.UntilEnd(ctx, os.Stdin)
	defer cancel()
	err := serve.Announce(os.Stdout, b.Context().Addresses[0])
	if err == nil {
		<-ctx.Done()
	}
	return nil, err
}

func (b *bench) connect(ctx context.Context) (*client.Client, error) {
	cc := b.Context()
	if b.transport == "tls" {
		for i, address := range cc.Addresses {
			cc.Addresses[i] = "margay+tls://" + address
		}
	}
	return client.Internal.Connect(ctx, "", client.WithContext(cc))
}
