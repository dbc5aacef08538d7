// SPDX-License-Identifier: Apache-2.0

// Command driver measures the memory of an idle node, connection, subscription and watch, the
// time of a routing lookup, the rate of GetMany, the cost of List, the latency of live traffic
// during replays, and the rates of filtered groups and of calls. It prints JSON.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"margay.dev/bench/internal/node"
	"margay.dev/bench/internal/proc"
	"margay.dev/bench/internal/program"
	"margay.dev/client"
	"margay.dev/cluster/load"
	"margay.dev/router"
)

// settled is how long a node idles before its resident memory is read, so that it releases its
// start-up memory.
const settled = 2 * time.Second

const measures = "process, connections, lanes, watches, routing, getmany, list, replays, filtered or calls"

// Memory is the result of a memory measurement. Bytes are live heap and stacks after a collection;
// RSS is resident memory.
type Memory struct {
	System string `json:"system"`
	N      int    `json:"n,omitempty"`
	Bytes  int64  `json:"bytes_per_connection,omitempty"` // also used for a lane
	RSS    int64  `json:"rss_bytes"`
}

// Routing is the result of the lookup measurement.
type Routing struct {
	System string  `json:"system"`
	Rate   float64 `json:"rate"` // per second
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "driver:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	fs := flag.NewFlagSet("driver", flag.ContinueOnError)
	measure := fs.String("measure", "process", measures)
	file := fs.String("context", "", "context file of the node")
	pid := fs.Int("pid", 0, "process of the node")
	n := fs.Int("n", 100, "connections, lanes, watches, keys or records")
	duration := fs.Duration("duration", time.Second, "how long to measure getmany, calls, or each phase of replays")
	warmup := fs.Duration("warmup", time.Second, "calls: time to run the load before measuring")
	inFlight := fs.Int("in-flight", 1, "calls in flight; filtered: unsettled messages per group")
	groups := fs.Int("groups", 10, "filtered: groups that divide the records")
	random := fs.Bool("random", false, "list: write the keys in random order")
	transport := fs.String("transport", "quic", "quic or tls")
	if err := fs.Parse(args); err != nil {
		return err
	}
	if *measure == "routing" {
		return json.NewEncoder(out).Encode(Routing{System: "margay", Rate: lookups()})
	}
	nd, err := node.Open(*file)
	if err != nil {
		return err
	}
	defer nd.Close()
	if *measure == "filtered" || *measure == "calls" {
		if *n < 1 || *inFlight < 1 || *groups < 1 || *duration <= 0 {
			return errors.New("-n, -in-flight, -groups and -duration must be above 0")
		}
		var result *load.Result
		o := load.Options{ServerPID: *pid}
		if *measure == "calls" {
			result, err = measureCalls(ctx, nd, *transport, load.Spec{InFlight: *inFlight, Duration: *duration, Warmup: *warmup}, o, echo)
		} else {
			result, err = consumeFiltered(ctx, nd, *transport, load.Spec{Messages: int64(*n), Consumers: *groups, MaxInFlight: *inFlight}, o)
		}
		if err != nil {
			return err
		}
		result.System = "margay"
		return json.NewEncoder(out).Encode(result)
	}
	reads := map[string]func(*reader, context.Context) (any, error){
		"getmany": (*reader).getMany, "list": (*reader).list, "replays": (*reader).replays,
	}
	if read := reads[*measure]; read != nil {
		if *n < batchKeys || *duration <= 0 {
			return fmt.Errorf("-n must be at least %d and -duration above 0", batchKeys)
		}
		c, err := nd.Connect(ctx, *transport)
		if err != nil {
			return err
		}
		defer c.Close()
		result, err := read(&reader{node: nd, client: c, pid: *pid, keys: *n, duration: *duration, random: *random}, ctx)
		if err != nil {
			return err
		}
		return json.NewEncoder(out).Encode(result)
	}
	m := Memory{System: "margay", N: *n}
	if *measure == "process" {
		m.N = 0
		if err := program.Sleep(ctx, settled); err != nil {
			return err
		}
	} else if m.Bytes, err = each(ctx, nd, *measure, *transport, *n); err != nil {
		return err
	}
	m.RSS = proc.RSS(*pid)
	return json.NewEncoder(out).Encode(m)
}

// each opens n of a kind, and returns the growth of the node's memory for each.
func each(ctx context.Context, nd *node.Node, what, transport string, n int) (int64, error) {
	// Open one of everything first, to exclude one-time allocations.
	all := &opened{node: nd, transport: transport}
	defer all.close()
	first := 1
	open := map[string]func(context.Context, int) error{"connections": all.connections, "lanes": all.lanes, "watches": all.watches}[what]
	if open == nil {
		return 0, fmt.Errorf("-measure %q: want %s", what, measures)
	}
	if what == "watches" { // each connection also opens the lane that its watches share
		first = (n + watchesEach - 1) / watchesEach
		if err := all.connections(ctx, first); err != nil {
			return 0, err
		}
	}
	if err := open(ctx, first); err != nil {
		return 0, err
	}
	grown, err := nd.Growth(ctx, func() error { return open(ctx, n) })
	return grown / int64(n), err
}

// lanesEach is how many subscriptions share a connection.
const lanesEach = 1000

type opened struct {
	node      *node.Node
	transport string
	clients   []*client.Client
}

func (o *opened) connections(ctx context.Context, n int) error {
	for range n {
		c, err := o.node.Connect(ctx, o.transport)
		if err != nil {
			return err
		}
		o.clients = append(o.clients, c)
	}
	return nil
}

func (o *opened) lanes(ctx context.Context, n int) error {
	name, err := o.node.Stream(ctx, "lanes", "memory")
	if err != nil {
		return err
	}
	for i := range n {
		if i%lanesEach == 0 {
			if err := o.connections(ctx, 1); err != nil {
				return err
			}
		}
		if _, err := o.clients[len(o.clients)-1].Subscribe(ctx, name, client.FromLatest()); err != nil {
			return fmt.Errorf("subscription %d: %w", i, err)
		}
	}
	return nil
}

// watchesEach is how many watches share a connection.
const watchesEach = 100

// watches opens watches of one key, round-robin over the existing connections.
func (o *opened) watches(ctx context.Context, n int) error {
	const name = "watches"
	if err := o.node.Cache(ctx, name, 1); err != nil {
		return err
	}
	for i := range n {
		if _, err := o.clients[i%len(o.clients)].Cache(name).Watch(ctx, client.Key("watched")); err != nil {
			return fmt.Errorf("watch %d: %w", i, err)
		}
	}
	return nil
}

func (o *opened) close() {
	for _, c := range o.clients {
		c.Close() // also closes its subscriptions
	}
}

var errRoute = errors.New("routing: a shard that is led here is not found")

// lookups times a broker's lookup of a publish's shard, in a map of a hundred logs. It takes the
// fastest of many short runs, because the others include machine noise.
func lookups() float64 {
	const logs, turns, stretches = 100, 10_000, 200
	var all []*router.Log
	var ids []router.LogID
	for i := range logs {
		ids = append(ids, router.LogID{byte(i), 1})
		shards := []router.Shard{{Leader: "n", Address: "a", Generation: 1, Handle: i}}
		all = append(all, &router.Log{ID: ids[i], Name: fmt.Sprintf("t/n/%d", i), Shards: shards})
	}
	t := router.NewTable("n")
	t.Swap(router.New(1, "n", all))
	best := time.Duration(1<<63 - 1)
	for range stretches {
		begin, at := time.Now(), 0
		for range turns {
			if t.Load().Resolve(ids[at], 0).Outcome != router.Local {
				panic(errRoute) // the map above contains it
			}
			if at++; at == logs {
				at = 0
			}
		}
		best = min(best, time.Since(begin))
	}
	return turns / best.Seconds()
}
