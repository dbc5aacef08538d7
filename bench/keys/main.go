// SPDX-License-Identifier: Apache-2.0

// Command keys starts a node and measures a large cache: open time after a stop and a kill, index
// memory, disk use under overwrites, and put latency during compaction and mass expiry.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"margay.dev/bench/internal/life"
	"margay.dev/bench/internal/program"
	"margay.dev/cluster/load"
)

func main() { program.Main("keys", run) }

// options are the flags.
type options struct {
	life.Options
	keys, keySize, size int
	shards              int
	overwrites          float64
	rate                float64
	duration            time.Duration
	expiring            int
	json                bool
}

func parse(args []string, errOut io.Writer) (o options, err error) {
	fs := program.Flags("keys", errOut)
	fs.IntVar(&o.keys, "keys", 1_000_000, "keys in the cache")
	fs.IntVar(&o.keySize, "key-size", 32, "bytes of a key")
	fs.IntVar(&o.size, "size", 128, "bytes of a value")
	fs.IntVar(&o.shards, "shards", 1, "shards of the cache")
	fs.Float64Var(&o.overwrites, "overwrites", 10, "times to overwrite all keys, in random order")
	fs.Float64Var(&o.rate, "rate", 20_000, "puts per second during latency measurements")
	fs.DurationVar(&o.duration, "duration", 10*time.Second, "length of each latency measurement")
	fs.IntVar(&o.expiring, "expiring", 200_000, "keys that expire together")
	fs.BoolVar(&o.json, "json", false, "print one object")
	if err := o.Parse(fs, args); err != nil {
		return o, err
	}
	if o.Quick {
		o.keys, o.expiring, o.rate, o.duration, o.overwrites = min(o.keys, 20_000), min(o.expiring, 4000), min(o.rate, 5000), time.Second, 3
	}
	if o.keys < 1 || o.expiring < 1 || o.expiring > o.keys || o.rate <= 0 || o.duration <= 0 || o.overwrites < 0 || o.shards < 1 {
		return o, errors.New("want numbers above 0, no more expiring keys than keys (-h lists the flags)")
	}
	return o, nil
}

func run(ctx context.Context, args []string, out, errOut io.Writer) error {
	o, err := parse(args, errOut)
	if err != nil {
		return err
	}
	if o.json {
		errOut = io.Discard
	}
	return o.WithNode(ctx, func(n *life.Node) error {
		r, err := (&measurer{options: o, node: n}).measure(ctx, errOut)
		if err != nil {
			return err
		}
		if o.json {
			return json.NewEncoder(out).Encode(r)
		}
		return r.print(out)
	})
}

// Result is the program's output.
type Result struct {
	System    string `json:"system"`
	Keys      int    `json:"keys"`
	KeySize   int    `json:"key_size"`
	ValueSize int    `json:"value_size"`
	Shards    int    `json:"shards"`
	// FillRate is the puts per second while every key is written once.
	FillRate float64 `json:"fill_rate"`
	// Open times are in seconds, from the start of the process until a get succeeds.
	OpenStopped float64 `json:"open_stopped_seconds"`
	OpenKilled  float64 `json:"open_killed_seconds"`
	// OpenEmpty is the open time with an empty cache, as a baseline.
	OpenEmpty float64 `json:"open_empty_seconds"`
	// IndexBytes is the growth of the node's live heap per key, excluding the key's own bytes.
	IndexBytes float64 `json:"index_bytes_per_key"`
	// Live is the size of all keys and values. DiskFilled, DiskMost and DiskEnd are the log's size
	// after the fill, at its peak during the overwrites, and after them.
	Live       int64   `json:"live_bytes"`
	DiskFilled int64   `json:"disk_filled_bytes"`
	DiskMost   int64   `json:"disk_most_bytes"`
	DiskEnd    int64   `json:"disk_end_bytes"`
	DiskRatio  float64 `json:"disk_ratio"` // DiskMost divided by Live
	Overwrites float64 `json:"overwrites_rate"`
	// Calm, Reclaim and Expiry are latencies of puts at a fixed rate, measured from their scheduled
	// times.
	Rate    float64         `json:"rate"`
	Calm    *load.Quantiles `json:"calm"`
	Reclaim *load.Quantiles `json:"reclaim"`
	Expiry  *load.Quantiles `json:"expiry"`
	// Reclaimed is the number of log bytes freed while Reclaim was measured. Expired is the number
	// of keys that expired while Expiry was.
	Reclaimed int64 `json:"reclaimed_bytes"`
	Expired   int64 `json:"expired_keys"`
	// The ratios of the 99th percentiles to that of Calm. ReclaimRatio is omitted if nothing was
	// compacted.
	ReclaimRatio float64 `json:"reclaim_p99_ratio,omitempty"`
	ExpiryRatio  float64 `json:"expiry_p99_ratio"`
}

func (r *Result) print(w io.Writer) error {
	compacted := "nothing was given back meanwhile"
	if r.Reclaimed > 0 {
		compacted = fmt.Sprintf("%.2fx at p99, %s given back meanwhile", r.ReclaimRatio, load.Bytes(r.Reclaimed))
	}
	line := func(q *load.Quantiles) string {
		return "p50 " + load.Span(q.P50) + "   p99 " + load.Span(q.P99) + "   max " + load.Span(q.Max)
	}
	_, err := fmt.Fprintf(w, `%s: %s keys of %d B with values of %d B, %d shard(s)
  filled      %s puts/s
  opening     %.2f s after a stop, %.2f s after a kill, %.2f s of a node without keys
  index       %.0f B per key beside the key
  disk        %s of keys and values; the log: %s filled, %s at most under overwrites (%.2fx), %s behind them
  overwrites  %s puts/s, in a random order
  puts        at %s/s, from the scheduled time of them
    calm      %s
    reclaim   %s   %s
    expiry    %s   %.2fx at p99, %s keys expired meanwhile
`,
		r.System, load.Thousands(int64(r.Keys)), r.KeySize, r.ValueSize, r.Shards, load.Thousands(int64(r.FillRate)),
		r.OpenStopped, r.OpenKilled, r.OpenEmpty, r.IndexBytes,
		load.Bytes(r.Live), load.Bytes(r.DiskFilled), load.Bytes(r.DiskMost), r.DiskRatio, load.Bytes(r.DiskEnd), load.Thousands(int64(r.Overwrites)),
		load.Thousands(int64(r.Rate)), line(r.Calm), line(r.Reclaim), compacted,
		line(r.Expiry), r.ExpiryRatio, load.Thousands(r.Expired))
	return err
}
