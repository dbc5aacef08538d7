// SPDX-License-Identifier: Apache-2.0

package sweep

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"margay.dev/cluster/internal/tap"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// The faults outage and compact change the node between a write and its repetition:
//
//  1. The write's response is held, and all applications are killed. One that kept running could repeat the
//     write too early.
//  2. The sweep lets the dedup windows pass, or compacts the write's log. It uses only the REST API, so the node
//     needs no hook, and its clock and other timers are untouched.
//  3. The applications restart.

const (
	// windowMargin is how long an outage outlasts the shortened windows. The last requests of a killed process
	// may still be in flight.
	windowMargin = 250 * time.Millisecond
	// maxWrittenIDs bounds the dedup ids that a trial remembers of each log. They only explain a failure.
	maxWrittenIDs = 100_000
)

// downtime is the state of a fault that stops all applications. The injector's mutex guards it.
type downtime struct {
	over    chan struct{}                   // closed at step 3; nil before step 1
	written map[string]map[tap.DedupID]bool // the dedup ids that the applications stored until step 3, by log
	passed  map[string]control.Duration     // the dedup windows that have passed, by log; nil before step 3
	err     error                           // why step 2 has failed
}

// noteIDs follows the dedup ids of a trial with an outage. The caller holds the mutex.
func (in *injector) noteIDs(e tap.Event) {
	d := &in.downtime
	if in.fault.action != outage || !e.After {
		return
	}
	for _, id := range e.IDs {
		window, passed := d.passed[e.Log]
		switch {
		case d.passed == nil && d.written[e.Log] == nil:
			d.written[e.Log] = map[tap.DedupID]bool{id: true}
		case d.passed == nil && len(d.written[e.Log]) < maxWrittenIDs:
			d.written[e.Log][id] = true
		case passed && d.written[e.Log][id] && in.remedy == "":
			in.remedy = fmt.Sprintf("the write to %s with the dedup id %.60q took effect twice, because the outage outlasted that log's "+
				"dedup_window of %v. To be exact through any outage, use a processor (StreamOf.Process in Go), or a conditional "+
				"write. If you promise less, give your longest outage as --max-outage, and make dedup_window longer", e.Log, id.ID, window)
		}
	}
}

// stopAll is step 1. It returns the function for step 3.
func (in *injector) stopAll(writer *observer) (restart func()) {
	over := make(chan struct{})
	in.mu.Lock()
	in.downtime.over = over
	// A program that never connects, such as the mock of a service, is no part of the outage.
	others := slices.DeleteFunc(slices.Clone(in.observers), func(o *observer) bool {
		return o == writer || o.finished || !in.known.connected[o.program]
	})
	in.mu.Unlock()
	// The writer is last, because its end passes its work to the others.
	for _, o := range append(others, writer) {
		<-o.started
		o.crash()
	}
	return func() { close(over) }
}

// awaitRestart waits for step 3, if step 1 has begun. The caller holds the mutex, which is released meanwhile.
func (in *injector) awaitRestart() {
	if over := in.downtime.over; over != nil {
		in.mu.Unlock()
		<-over
		in.mu.Lock()
	}
}

// changeNode is step 2, after a write to a log. A failure ends the sweep, because the trial would prove nothing.
func (in *injector) changeNode(log string) {
	ctx, cancel := context.WithTimeout(in.ctx, patience)
	defer cancel()
	api, err := control.NewClient(in.node.Client())
	if err == nil {
		defer api.Close()
		if in.fault.action == outage {
			err = in.passWindows(ctx, api)
		} else {
			err = in.compactLog(ctx, api, log)
		}
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	switch {
	case err == nil:
	case in.ctx.Err() != nil: // the trial has ended first
		in.reached = false
	default:
		in.downtime.err = fmt.Errorf("inject %q: %w", in.fault, err)
	}
}

// passWindows makes the node forget its dedup ids, as it does after a long outage. It shortens the windows to
// their minimum, waits that long, and restores them, so that they protect later retries as before.
//
// It leaves out the logs to which no application has written an id. The test is not down, so its own retries stay
// within their windows.
func (in *injector) passWindows(ctx context.Context, api *control.Client) error {
	in.mu.Lock()
	logs := slices.Sorted(maps.Keys(in.downtime.written))
	in.mu.Unlock()
	passed := map[string]control.Duration{}
	var shortened []nodeLog
	for _, name := range logs {
		l, err := findLog(ctx, api, name)
		switch {
		case errors.Is(err, code.NotFound): // it was deleted, with its ids
		case err != nil:
			return err
		case in.maxOutage > 0 && time.Duration(l.DedupWindow) > in.maxOutage:
			in.timeline.add(sweepActor, "the dedup window of %s (%v) outlasts --max-outage", name, l.DedupWindow)
		default:
			in.timeline.add(sweepActor, "the dedup window of %s (%v) passes", name, l.DedupWindow)
			passed[name], shortened = l.DedupWindow, append(shortened, l)
			if err := l.setWindow(ctx, control.Duration(control.MinDedupWindow)); err != nil {
				return err
			}
		}
	}
	if len(shortened) > 0 && !wait.Sleep(ctx, control.MinDedupWindow+windowMargin) {
		return ctx.Err()
	}
	for _, l := range shortened {
		if err := l.setWindow(ctx, l.DedupWindow); err != nil {
			return err
		}
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.downtime.passed = passed
	return nil
}

// nodeLog is a log's settings before the fault, and the collection that can change them.
type nodeLog struct {
	control.LogDocument
	collection control.Logs
}

// findLog looks up a log of any preset by the name that a tap gives it.
func findLog(ctx context.Context, api *control.Client, log string) (l nodeLog, err error) {
	tenant, namespace, name, err := control.SplitName(log, "", "")
	if err != nil {
		return l, err
	}
	for summary, err := range api.LogUsage(ctx, control.UsageQuery{Log: control.FullName(tenant, namespace, name)}) {
		if err != nil {
			return l, err
		}
		l.collection = api.Logs(summary.Preset)
		l.LogDocument, err = l.collection.Get(ctx, tenant, namespace, name)
		return l, err
	}
	return l, code.New(code.NotFound, "the log %s does not exist", log)
}

// setWindow returns once the log's shards have the window, because the node is a single one.
func (l *nodeLog) setWindow(ctx context.Context, window control.Duration) error {
	_, err := l.collection.Update(ctx, l.Tenant, l.Namespace, l.Name, 0, control.LogPatch{DedupWindow: &window})
	return err
}

// compactLog removes what the settings of a cache or a queue let a compaction remove.
func (in *injector) compactLog(ctx context.Context, api *control.Client, log string) error {
	tenant, namespace, name, err := control.SplitName(log, "", "")
	if err != nil {
		return err
	}
	result, err := api.CompactAndWait(ctx, tenant, namespace, name, patience)
	if err != nil && result.State != control.CompactionHeld { // the application may rely on a compaction lag
		return err
	}
	in.timeline.add(sweepActor, "%s is compacted; the state is %s", log, result.State)
	in.mu.Lock()
	defer in.mu.Unlock()
	in.remedy = fmt.Sprintf("if a crash at this write passes, the application or the check reads replaced values or settled messages "+
		"of %s, which a compaction may remove at any time. Read the current values, or keep the history in a stream", log)
	return nil
}
