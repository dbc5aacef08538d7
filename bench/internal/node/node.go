// SPDX-License-Identifier: Apache-2.0

// Package node connects to a running node through its context file, to read its statistics and
// create logs.
package node

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/load"
	"margay.dev/cluster/load/margay"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Node is a running node.
type Node struct {
	context control.Context
	api     *control.Client
}

// Open reads a context file.
func Open(file string) (*Node, error) {
	k, err := control.LoadContext(file)
	if err != nil {
		return nil, err
	}
	return New(*k)
}

// New is like Open, for a context that is already loaded.
func New(k control.Context) (*Node, error) {
	api, err := control.NewClient(k.Client())
	if err != nil {
		return nil, err
	}
	return &Node{k, api}, nil
}

// Close releases the node's API client.
func (n *Node) Close() { n.api.Close() }

// Connect dials over quic or tls.
func (n *Node) Connect(ctx context.Context, transport string, more ...client.Option) (*client.Client, error) {
	return client.Internal.Connect(ctx, n.address(transport), append([]client.Option{client.WithContext(n.context)}, more...)...)
}

func (n *Node) address(transport string) string {
	if transport == "tls" {
		return "margay+tls://" + strings.Join(n.context.Addresses, ",")
	}
	return "margay://" + strings.Join(n.context.Addresses, ",")
}

// Stream creates a stream with one shard unless it exists, and returns its full name.
func (n *Node) Stream(ctx context.Context, name, storage string) (string, error) {
	return n.stream(ctx, control.LogSpec{Name: name, Storage: &storage, Fsync: new(control.FsyncNever)})
}

// FlushedStream is like [Node.Stream], for a stream with the default settings.
func (n *Node) FlushedStream(ctx context.Context, name string) (string, error) {
	return n.stream(ctx, control.LogSpec{Name: name})
}

func (n *Node) stream(ctx context.Context, spec control.LogSpec) (string, error) {
	return control.FullName(n.context.Tenant, n.context.Namespace, spec.Name), n.ensure(ctx, control.PresetStream, spec)
}

// ensure creates a log unless it exists.
func (n *Node) ensure(ctx context.Context, preset string, spec control.LogSpec) error {
	_, err := n.api.Logs(preset).Create(ctx, n.context.Tenant, n.context.Namespace, spec)
	if e := client.AsError(err); e != nil && e.Code == code.AlreadyExists {
		return nil
	}
	return err
}

// Cache creates a flushed cache with the given number of shards, unless it exists.
func (n *Node) Cache(ctx context.Context, name string, shards int) error {
	return n.ensure(ctx, control.PresetCache, control.LogSpec{Name: name, Shards: &shards})
}

// Queue creates a flushed queue with one shard, unless it exists.
func (n *Node) Queue(ctx context.Context, name string) error {
	return n.ensure(ctx, control.PresetQueue, control.LogSpec{Name: name})
}

// Load returns the load generator's configuration for the node, over quic or tls.
func (n *Node) Load(transport string) margay.Config {
	return margay.Config{Context: n.context, Address: n.address(transport)}
}

// plainURL returns the URL at which a single node on loopback serves a client without its CA.
func (n *Node) plainURL() string { return strings.Replace(n.context.HTTP, "https://", "http://", 1) }

// Held returns the node's live heap and stacks after a collection, in bytes.
func (n *Node) Held(ctx context.Context) (int64, error) { return n.HeldAt(ctx, n.plainURL()) }

// Growth returns the bytes by which [Node.Held] has grown once work has returned.
func (n *Node) Growth(ctx context.Context, work func() error) (int64, error) {
	before, err := n.Held(ctx)
	if err != nil {
		return 0, err
	}
	if err := work(); err != nil {
		return 0, err
	}
	after, err := n.Held(ctx)
	return after - before, err
}

// HeldAt is like [Node.Held], for the broker of a cluster that has the given base URL.
func (n *Node) HeldAt(ctx context.Context, base string) (int64, error) {
	for range 2 { // the second collection frees what finalizers and pools released
		if err := n.get(ctx, base, "/debug/pprof/heap?gc=1", io.Discard); err != nil {
			return 0, err
		}
	}
	m, err := n.MetricsAt(ctx, base)
	if err != nil {
		return 0, err
	}
	return int64(m["go_memstats_heap_alloc_bytes"] + m["go_memstats_stack_inuse_bytes"]), nil
}

// Metrics returns the samples of the node's metrics page, by name with labels.
func (n *Node) Metrics(ctx context.Context) (map[string]float64, error) {
	return n.MetricsAt(ctx, n.plainURL())
}

// MetricsAt is like [Node.Metrics], for the broker of a cluster that has the given base URL.
func (n *Node) MetricsAt(ctx context.Context, base string) (map[string]float64, error) {
	var page strings.Builder
	if err := n.get(ctx, base, "/metrics", &page); err != nil {
		return nil, err
	}
	return samples(strings.NewReader(page.String()))
}

// ProfileAt writes a CPU profile of the broker that has the given base URL. The length is rounded down
// to seconds.
func (n *Node) ProfileAt(ctx context.Context, base string, length time.Duration, to io.Writer) error {
	return n.get(ctx, base, fmt.Sprintf("/debug/pprof/profile?seconds=%d", length/time.Second), to)
}

func (n *Node) get(ctx context.Context, base, path string, to io.Writer) error {
	token, err := n.api.Token(ctx)
	if err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+path, http.NoBody)
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+token.Token)
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("read %s: %s", path, res.Status)
	}
	_, err = io.Copy(to, res.Body)
	return err
}

// samples parses the Prometheus text format. Labels stay part of the name, and other lines are
// skipped.
func samples(r io.Reader) (map[string]float64, error) {
	all := map[string]float64{}
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		line := lines.Text()
		at := strings.LastIndexByte(line, ' ')
		if at < 0 || strings.HasPrefix(line, "#") {
			continue
		}
		if v, err := strconv.ParseFloat(line[at+1:], 64); err == nil {
			all[line[:at]] = v
		}
	}
	return all, lines.Err()
}

// Put runs a put workload on an existing cache. If ttl is zero, the keys do not expire.
func (n *Node) Put(ctx context.Context, transport, cache string, spec load.Spec, ttl time.Duration) (*load.Result, error) {
	spec.Workload = load.Put
	spec.Fill()
	where := n.Load(transport)
	where.Stream, where.TTL = cache, ttl
	sys, err := margay.OpenCache(ctx, where, &spec)
	if err != nil {
		return nil, err
	}
	return run(ctx, load.Keyed(sys), spec)
}

// Publish runs a publishing workload on an existing stream.
func (n *Node) Publish(ctx context.Context, transport, stream string, spec load.Spec) (*load.Result, error) {
	spec.Fill()
	where := n.Load(transport)
	where.Stream = stream
	sys, err := margay.Open(ctx, where)
	if err != nil {
		return nil, err
	}
	return run(ctx, sys, spec)
}

// run closes sys, and returns an error unless every request was sent and succeeded.
func run(ctx context.Context, sys load.System, spec load.Spec) (*load.Result, error) {
	r, err := load.Run(ctx, sys, spec, load.Options{})
	switch err = errors.Join(err, sys.Close()); {
	case err != nil:
		return nil, err
	case r.Interrupted:
		return nil, context.Cause(ctx)
	case r.Errors > 0 || r.Missing > 0:
		return nil, fmt.Errorf("%d requests failed, %d got no response: %s", r.Errors, r.Missing, r.FirstError)
	case r.Unsent > 0:
		return nil, fmt.Errorf("%d requests were not sent in time: this machine does not sustain %.0f a second", r.Unsent, spec.Rate)
	}
	return r, nil
}
