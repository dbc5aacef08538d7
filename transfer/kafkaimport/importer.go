// SPDX-License-Identifier: Apache-2.0

// Package kafkaimport copies topics and their groups' offsets from a Kafka cluster, the source, into Margay.
// Every record keeps its offset. A topic in Margay is called a copy until its import has finished.
//
// The importer has no files. A copy's configs name its source and the operator's choices, and the end of
// each partition is the checkpoint. A move is recorded with the group's offsets, and a cut-over in the topic's
// configs. The steps of a migration can therefore run in separate processes, and can be repeated:
//
//  1. [Run.Copy] creates the copies, and follows the source's records and commits.
//  2. [Importer.Status] and [Importer.Verify] compare the two sides.
//  3. [Importer.Move] copies the final offsets of a group whose members have stopped.
//  4. [Importer.Finish] lets producers into a copy whose source has come to rest.
//
// Package rules makes the decisions, package records reads and writes batches, and package remote sends
// the requests.
//
// This package is not an API: it changes freely between releases.
package kafkaimport

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"margay.dev/transfer/kafkaimport/remote"
	"margay.dev/wire/wait"
)

// The limits of concurrency. Requests for partitions are merged, so many may be in flight.
const (
	topicsAtOnce     = 8
	partitionsAtOnce = 128
	groupsAtOnce     = 16
)

// Config configures an [Importer].
type Config struct {
	Source, Target remote.Endpoint
	// BytesPerSecond limits what is fetched from the source. Zero means no limit.
	BytesPerSecond int64
	// Patience is how long a step retries a failure that may pass, or waits for an obstacle to go away.
	Patience time.Duration
	// AcceptLoss has patterns of the topics that may lack records which the source has or had.
	AcceptLoss []string
	// IgnoreGroups has patterns of the source's groups that delay no cut-over.
	IgnoreGroups []string
	// Report receives the events. It is called concurrently.
	Report func(Event)
}

// Event is something that an operator should know.
type Event struct {
	Topic   string `json:"topic,omitempty"`
	Problem bool   `json:"problem"`
	Message string `json:"message"`
}

// Importer is a client of both clusters.
type Importer struct {
	cfg    Config
	source *remote.Cluster
	target *remote.Target
}

// Open returns an importer, which connects on use.
func Open(cfg Config) (*Importer, error) {
	quotaReports := &rate.Sometimes{Interval: repeatAfter}
	cfg.Source.Throttled = func(quota error) {
		quotaReports.Do(func() { cfg.Report(Event{Message: fmt.Sprintf("%v; waiting", quota)}) })
	}
	cfg.Target.Throttled = cfg.Source.Throttled
	source, err := remote.OpenSource(cfg.Source, cfg.BytesPerSecond)
	if err != nil {
		return nil, err
	}
	target, err := remote.OpenTarget(cfg.Target)
	if err != nil {
		source.Close()
		return nil, err
	}
	return &Importer{cfg, source, target}, nil
}

// Close closes the connections. All other calls must have returned.
func (im *Importer) Close() {
	im.source.Close()
	im.target.Close()
}

func (im *Importer) note(topic, format string, args ...any) {
	im.cfg.Report(Event{Topic: topic, Message: fmt.Sprintf(format, args...)})
}

func (im *Importer) warn(topic, format string, args ...any) {
	im.cfg.Report(Event{Topic: topic, Problem: true, Message: fmt.Sprintf(format, args...)})
}

// StopError is a failure that no retry can change.
type StopError struct {
	Cause  string
	Remedy string
	Loss   bool // [Config.AcceptLoss] passes it
	Absent bool // a name matches nothing
}

func (e *StopError) Error() string { return e.Cause + "; " + e.Remedy }

func stopf(remedy, format string, args ...any) *StopError {
	return &StopError{Cause: fmt.Sprintf(format, args...), Remedy: remedy}
}

// diverged is the failure of a copy that no longer has the source's history.
func diverged(format string, args ...any) *StopError {
	return stopf("delete the topic in Margay, and `kafka-import run` imports it again", format, args...)
}

func lost(topic, format string, args ...any) *StopError {
	e := stopf("to continue with that loss, add --accept-loss "+topic, format, args...)
	e.Loss = true
	return e
}

// problemIn returns the text of a [StopError], and any other error as it is.
func problemIn(err error) (problem string, _ error) {
	if stop, ok := errors.AsType[*StopError](err); ok {
		return stop.Error(), nil
	}
	return "", err
}

// Refused reports whether a cluster or the importer has refused something, as opposed to not responding.
func Refused(err error) bool {
	_, stopped := errors.AsType[*StopError](err)
	code, responded := errors.AsType[*kerr.Error](err)
	return stopped || (responded && !code.Retriable)
}

// firstPause and maxPause bound the pause after a failure, which doubles.
const firstPause, maxPause = 100 * time.Millisecond, 1600 * time.Millisecond

// retry repeats a step that can be repeated safely, until it succeeds, is refused, or patience runs out.
func (im *Importer) retry(ctx context.Context, step func() error) error {
	began := time.Now()
	backoff := wait.Backoff{First: firstPause, Max: maxPause}
	for {
		err := step()
		if err == nil || Refused(err) || time.Since(began) >= im.cfg.Patience || !backoff.Sleep(ctx) {
			return err
		}
	}
}

// each calls f concurrently for 0 to n-1, and returns the first error once all calls have returned.
func each(n, limit int, f func(i int) error) error {
	var g errgroup.Group
	g.SetLimit(limit)
	for i := range n {
		g.Go(func() error { return f(i) })
	}
	return g.Wait()
}
