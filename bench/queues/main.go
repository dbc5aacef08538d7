// SPDX-License-Identifier: Apache-2.0

// Command queues starts a node and measures the cost of a million delayed messages, 10,000 idle
// groups with and without filters, and 100,000 settled ranges. An early, duplicate or missing
// message fails the run.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"margay.dev/bench/internal/life"
	"margay.dev/bench/internal/program"
	"margay.dev/cluster/load"
	"margay.dev/wire"
)

func main() { program.Main("queues", run) }

// options are the flags.
type options struct {
	life.Options
	messages, size  int
	idle            time.Duration
	rate            float64
	due             time.Duration
	groups, queues  int
	ranges, backlog int
	json            bool
}

func parse(args []string, errOut io.Writer) (o options, err error) {
	fs := program.Flags("queues", errOut)
	fs.IntVar(&o.messages, "messages", 1_000_000, "messages to delay by an hour")
	fs.IntVar(&o.size, "size", 128, "bytes of a message")
	fs.DurationVar(&o.idle, "idle", 10*time.Second, "how long to measure idle CPU")
	fs.Float64Var(&o.rate, "rate", 1000, "messages that become due a second, while the others wait")
	fs.DurationVar(&o.due, "due", 10*time.Second, "for how long")
	fs.IntVar(&o.groups, "groups", 10_000, "number of idle groups")
	fs.IntVar(&o.queues, "queues", 100, "queues to spread the groups over")
	fs.IntVar(&o.ranges, "ranges", 100_000, "settled ranges to create, by acking every second message")
	fs.IntVar(&o.backlog, "backlog", 100_000, "messages to consume before and after creating the ranges")
	fs.BoolVar(&o.json, "json", false, "print one object")
	if err := o.Parse(fs, args); err != nil {
		return o, err
	}
	if o.Quick {
		o.messages, o.idle, o.due = min(o.messages, 5000), time.Second, time.Second
		o.groups, o.queues, o.ranges, o.backlog = min(o.groups, 100), min(o.queues, 5), min(o.ranges, 1000), min(o.backlog, 2000)
	}
	if o.messages < 1 || o.size < numberSize || o.idle <= 0 || o.rate <= 0 || o.due <= 0 || o.queues < 1 || o.groups < o.queues ||
		o.ranges < holders || o.ranges%holders != 0 || o.ranges > holders*wire.MaxInFlight || o.backlog < 1 {
		return o, fmt.Errorf("want numbers above 0, messages of %d B at least, no more queues than groups, an even number of ranges, at most %d (-h lists the flags)", numberSize, holders*wire.MaxInFlight)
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
	System   string `json:"system"`
	Messages int    `json:"messages"`
	Size     int    `json:"size"`
	// FillRate is the pushes per second of the delayed messages.
	FillRate float64 `json:"fill_rate"`
	// DelayedBytes is the growth of the node's memory per delayed message. DelayedReopened is the
	// same after a restart, compared with an empty node.
	DelayedBytes    float64 `json:"delayed_bytes_per_message"`
	DelayedReopened float64 `json:"delayed_reopened_bytes_per_message"`
	// DelayedCPU is the CPU use while the messages wait, in percent of one core. EmptyCPU is that
	// of an empty node.
	DelayedCPU float64 `json:"delayed_cpu_percent"`
	EmptyCPU   float64 `json:"empty_cpu_percent"`
	// Open times are in seconds, from the start of the process until a consumer receives a newly
	// pushed message, after a kill and after a stop.
	Open        float64 `json:"open_seconds"`
	OpenStopped float64 `json:"open_stopped_seconds"`
	// Late is the time from when a message is due until it is delivered. None may be early.
	Due     int             `json:"due"`
	Late    *load.Quantiles `json:"late"`
	LateP99 float64         `json:"late_p99_ms"`
	// The cost of idle groups.
	Groups     int     `json:"groups"`
	GroupBytes float64 `json:"group_bytes"`
	GroupsCPU  float64 `json:"groups_cpu_percent"`
	// Ranges is the number of settled ranges that the group reports. WorkRate and RangesRate are
	// the messages consumed per second before and after they exist. RangesOpen is the seconds from
	// a kill until exactly the unsettled messages were redelivered.
	Ranges      int     `json:"ranges"`
	WorkRate    float64 `json:"work_rate"`
	RangesRate  float64 `json:"ranges_rate"`
	RangesRatio float64 `json:"ranges_ratio"`
	RangesOpen  float64 `json:"ranges_again_seconds"`
	// FilteredBytes is the memory of an idle group with a filter. FilteredRatio is the rate of pushes to a
	// queue with such a group for each device, compared with a queue that has one group.
	FilteredBytes float64 `json:"filtered_group_bytes"`
	FilteredRatio float64 `json:"filtered_push_ratio"`
	// FilteredDelayedBytes is like DelayedBytes for a filtered group whose messages alternate with another's.
	// FilteredReady is the seconds from the push of a ready message after them until its delivery.
	FilteredDelayedBytes float64 `json:"filtered_delayed_bytes_per_message"`
	FilteredReady        float64 `json:"filtered_ready_seconds"`
}

func (r *Result) print(w io.Writer) error {
	n := func(v int) string { return load.Thousands(int64(v)) }
	_, err := fmt.Fprintf(w, `%s
  delayed     %s messages of %d B, pushed at %s/s: %.1f B of memory each (%.1f B behind a restart), %.2f %% of a core (%.2f %% empty)
  opening     %.2f s after a kill, %.2f s after a stop, until a new message is handed out
  due         %s messages, from due to handed out: p50 %s   p99 %s   max %s   none early
  groups      %s that do nothing: %.0f B of memory each, %.2f %% of a core
  ranges      %s: %s messages/s worked off behind them, %s before (%.2fx); what was not settled came again within %.2f s of a kill
  filters     a group for each of %s devices: %.0f B of memory each, pushes at %.2fx of the rate with one group
  both        delayed messages between another group's: %.1f B of memory each (%.2fx), and a ready one arrives after %.1f ms
`,
		r.System, n(r.Messages), r.Size, n(int(r.FillRate)), r.DelayedBytes, r.DelayedReopened, r.DelayedCPU, r.EmptyCPU, r.Open, r.OpenStopped,
		n(r.Due), load.Span(r.Late.P50), load.Span(r.Late.P99), load.Span(r.Late.Max),
		n(r.Groups), r.GroupBytes, r.GroupsCPU, n(r.Ranges), n(int(r.RangesRate)), n(int(r.WorkRate)), r.RangesRatio, r.RangesOpen,
		n(r.Groups), r.FilteredBytes, r.FilteredRatio,
		r.FilteredDelayedBytes, r.FilteredDelayedBytes/r.DelayedBytes, 1000*r.FilteredReady)
	return err
}
