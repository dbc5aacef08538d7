// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"margay.dev/bench/internal/linkrows"
	"margay.dev/client"
	"margay.dev/cluster/local"
	"margay.dev/internal/netem"
)

// spread is three brokers with a link between each two. Clients and the control plane are near all of them.
type spread struct {
	*local.Cluster
	transport string
}

// onSpread takes a measurement on a new cluster.
func (t *table) onSpread(ctx context.Context, transport string, shape netem.Link, measure func(spread, context.Context) (string, error)) (_ string, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	dir := filepath.Join(t.dir, "cluster")
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	c, err := local.Up(ctx, local.Config{
		Binary: filepath.Join(t.binaries, "margay"), Dir: dir, Links: true, ProcessFaultsOnly: true, RebalanceAfter: "off",
		Settings: []string{"cluster.peer_transport=" + transport},
	})
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, c.Down()) }()
	if err := errors.Join(c.SetLink(shape, "b1", "b2", "b3"), c.SetLink(shape, "b2", "b3")); err != nil {
		return "", err
	}
	return measure(spread{c, transport}, ctx)
}

func (s spread) connect(ctx context.Context) (*margayClient, error) {
	c, err := connectMargay(ctx, s.Control(), s.transport, s.Context().Addresses[0], client.WithContext(s.Context()))
	c.cluster = s.Cluster
	return c, err
}

func (s spread) importing(ctx context.Context) (string, error) {
	return linkrows.Measure(ctx, "import", func(ctx context.Context, _ bool) (linkrows.Client, error) { return s.connect(ctx) })
}

func (t *table) importRow(ctx context.Context) string {
	if !slices.Contains(t.only, "import") {
		return ""
	}
	shape := netem.Link{Delay: 40 * time.Millisecond, Rate: linkrows.ImportRate}
	cells := []string{"Small writes during an import, 8 Mbit/s between brokers: their slowdown, and its share of the link"}
	for _, transport := range []string{"quic", "tls"} {
		result, err := t.onSpread(ctx, transport, shape, spread.importing)
		cells = append(cells, t.cell("import/"+transport, result, err))
	}
	result, err := t.natsImport(ctx, shape)
	if err != nil {
		result = t.cell("import/relays", "", err)
	}
	return line(append(cells, result)...)
}

func (t *table) zoneRows(ctx context.Context) string {
	if !slices.Contains(t.only, "zones") {
		return ""
	}
	var text strings.Builder
	text.WriteString("\n" + heading("Round trip", "Clients and brokers use", "Median publish", "One shard's rate", "Failover"))
	for _, trip := range []time.Duration{2 * time.Millisecond, 30 * time.Millisecond, 80 * time.Millisecond} {
		for _, transport := range []string{"quic", "tls"} {
			result, err := t.onSpread(ctx, transport, netem.Link{Delay: trip / 2}, spread.zone)
			text.WriteString(line(fmt.Sprint(trip.Milliseconds(), " ms"), "`"+transport+"`", t.cell(fmt.Sprint("zones/", trip, "/", transport), result, err)))
		}
	}
	return text.String()
}

const zoneLog = "zones"

// zone returns the cells for latency, rate and failover.
func (s spread) zone(ctx context.Context) (string, error) {
	c, err := s.connect(ctx)
	if err != nil {
		return "", err
	}
	defer c.Close()
	if _, err := c.Create(ctx, linkrows.Replicated, zoneLog); err != nil {
		return "", err
	}
	// The first writes wait for the shard to open and for the publisher's window to widen.
	if _, err := linkrows.Steady(ctx, c, zoneLog, 5*time.Millisecond, time.After(2*time.Second)); err != nil {
		return "", err
	}
	latency, err := linkrows.Steady(ctx, c, zoneLog, 5*time.Millisecond, time.After(2*time.Second))
	if err != nil {
		return "", err
	}
	outages := make([]time.Duration, 3)
	for i := range outages {
		if outages[i], err = s.failOver(ctx, c); err != nil {
			return "", err
		}
	}
	rate, err := peakRate(ctx, c.publisher(zoneLog)) // last, because its data would slow the restarts
	return fmt.Sprintf("%.1f ms | %.0f MB/s | %.2f s", 1000*latency.Seconds(), rate/1e6, linkrows.Median(outages).Seconds()), err
}

// failOver returns the time from killing the leader to the next acknowledgement, and restores the cluster.
func (s spread) failOver(ctx context.Context, c *margayClient) (time.Duration, error) {
	shards, err := s.Await(ctx, zoneLog, local.Online)
	if err != nil {
		return 0, err
	}
	leader, start := shards[0].Leader, time.Now()
	if err := errors.Join(s.Kill(ctx, leader), c.Write(ctx, zoneLog, "", nil)); err != nil {
		return 0, err
	}
	took := time.Since(start)
	if _, err := s.Await(ctx, zoneLog, local.LedWithout(leader)); err != nil {
		return 0, err
	}
	return took, errors.Join(s.Start(ctx, leader), s.Settle(ctx, zoneLog))
}

// peakRate returns the acknowledged bytes per second of one publisher with 8 MiB in flight, after a warm-up.
func peakRate(ctx context.Context, p *client.Publisher) (float64, error) {
	const warmUp, measured = time.Second, 2 * time.Second
	rec := client.Record{Value: make([]byte, 1024)}
	inFlight := make(chan client.Future, 8<<10)
	bytes := 0
	for start := time.Now(); time.Since(start) < warmUp+measured; {
		inFlight <- p.PublishAsync(ctx, rec)
		if len(inFlight) < cap(inFlight) {
			continue
		}
		if _, err := (<-inFlight).Wait(ctx); err != nil {
			return 0, err
		}
		if time.Since(start) > warmUp {
			bytes += len(rec.Value)
		}
	}
	return float64(bytes) / measured.Seconds(), nil
}
