// SPDX-License-Identifier: Apache-2.0

// Package history keeps an hour of the backlogs and rates of logs and consumers, and finds the
// consumers that are stuck. A [Recorder] receives a [Sample] of the whole cluster at intervals. It
// keeps everything in memory, and reads no clock.
package history

import (
	"maps"
	"slices"
	"sync"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

const (
	// Step is the time between two points. The time of each sample must be a multiple of it.
	Step = 10 * time.Second
	// MaxSeries is how many logs have a history, and also how many consumers.
	MaxSeries = 1000

	retention = time.Hour
	// slowStep is the time between two large samples. The brokers of a cluster report that often anyway.
	slowStep = 3 * Step
	// maxSetBack is how far the clock may be set back before the history starts again.
	maxSetBack = time.Minute
	// largeSample counts shards, and each consumer once for each shard.
	largeSample = 2000
)

// Sample is one measurement of every log in the catalog.
type Sample struct {
	Time time.Time
	Logs []Log
	// Kafka holds the Kafka groups that could be read. KafkaComplete is set if that was all of them.
	Kafka         []control.KafkaGroup
	KafkaComplete bool
}

// Log is one log of a [Sample].
type Log struct {
	ID     batch.LogID
	Name   string // full name
	Preset string
	Shards int
	// Usage is nil unless every shard has reported.
	Usage *control.LogUsage
	// Readings holds the log's groups and durable subscriptions. It is ignored unless Complete is set.
	Readings []Reading
	Complete bool
}

// Interval returns the time that should pass until the next sample.
func (s *Sample) Interval() time.Duration {
	size := 0
	for i := range s.Logs {
		size += s.Logs[i].Shards + len(s.Logs[i].Readings)
	}
	for i := range s.Kafka {
		size += len(s.Kafka[i].Offsets)
	}
	if size > largeSample {
		return slowStep
	}
	return Step
}

// Recorder is safe for concurrent use. The zero value is empty.
type Recorder struct {
	mu     sync.Mutex
	logs   map[string]*logState // by full name
	first  time.Time            // time of the first sample
	latest time.Time            // time of the latest sample
}

type logState struct {
	id        batch.LogID
	preset    string
	chart     chart
	consumers map[consumerKey]*consumer
	// groupsKnown is the latest time at which the log had no groups other than those in consumers. It is
	// zero if there was no such time.
	groupsKnown time.Time
}

type consumerKey struct{ kind, name string }

// round describes the sample that is being added.
type round struct {
	now time.Time
	// from is the start of the time that the sample stands for.
	from time.Time
	// starting is set during the recorder's first minute, in which a consumer may already have been stuck.
	starting bool
}

// Add records a sample, and forgets the logs and consumers that no longer exist.
func (r *Recorder) Add(s *Sample) {
	kafka := kafkaReadings(s.Kafka)
	r.mu.Lock()
	defer r.mu.Unlock()
	if !s.Time.After(r.latest) && r.latest.Sub(s.Time) < maxSetBack {
		return
	}
	previous := r.latest
	at := r.begin(s.Time)
	if r.logs == nil {
		previous = time.Time{}
	}
	logs := make(map[string]*logState, len(s.Logs))
	var logCharts, consumerCharts []*chart
	for i := range s.Logs {
		l := &s.Logs[i]
		state := r.logs[l.Name]
		if state == nil || state.id != l.ID { // a log inherits nothing from a deleted one of its name
			state = &logState{id: l.ID, preset: l.Preset, groupsKnown: previous}
		}
		logs[l.Name] = state
		state.observe(at, l, kafka[l.Name], s.KafkaComplete)
		logCharts = append(logCharts, &state.chart)
		for _, c := range state.consumers {
			consumerCharts = append(consumerCharts, &c.chart)
		}
	}
	r.logs = logs
	keepLargest(logCharts, at)
	keepLargest(consumerCharts, at)
}

func (r *Recorder) begin(now time.Time) round {
	if !now.After(r.latest) { // the clock was set back, so the recorded times are wrong
		r.logs = nil
		r.first = time.Time{}
	}
	at := round{now: now, from: r.latest}
	if r.first.IsZero() {
		r.first = now
	}
	if r.logs == nil || now.Sub(r.latest) > slowStep {
		at.from = now.Add(-Step)
	}
	at.starting = now.Sub(r.first) < time.Minute
	r.latest = now
	return at
}

func (l *logState) observe(at round, log *Log, kafka []Reading, kafkaComplete bool) {
	if log.Complete {
		l.observeConsumers(at, log.Readings)
		l.groupsKnown = at.now
	}
	l.observeConsumers(at, kafka)
	maps.DeleteFunc(l.consumers, func(key consumerKey, c *consumer) bool {
		complete := log.Complete
		if key.kind == control.ConsumerKafka {
			complete = kafkaComplete
		}
		deleted := complete && c.listed.Before(at.now)
		return deleted || at.now.Sub(c.listed) > retention
	})
	if log.Usage == nil {
		return
	}
	f := logFigures(log.Usage)
	// A stream has no depth, so it ranks by the consumer that is furthest behind.
	backlog := f[logDepth] + f[logDead]
	for _, c := range l.consumers {
		backlog = max(backlog, c.chart.next[consumerLag])
	}
	l.chart.offer(at.now, f, backlog+f[logRecordsIn]+f[logRecordsOut])
}

func (l *logState) observeConsumers(at round, readings []Reading) {
	if len(readings) == 0 {
		return
	}
	byConsumer := map[consumerKey][]*Reading{}
	for i := range readings {
		key := consumerKey{readings[i].Kind, readings[i].Name}
		byConsumer[key] = append(byConsumer[key], &readings[i])
	}
	if l.consumers == nil {
		l.consumers = map[consumerKey]*consumer{}
	}
	for key, shards := range byConsumer {
		if l.consumers[key] == nil {
			l.consumers[key] = &consumer{chart: l.newChart(shards)}
		}
		l.consumers[key].observe(at, shards)
	}
}

// newChart returns the chart of a consumer that is in a sample for the first time. If a new group has dead
// letters already, the chart starts with a point without any. Otherwise they would seem to be old.
func (l *logState) newChart(shards []*Reading) chart {
	hasDead := slices.ContainsFunc(shards, func(r *Reading) bool { return r.Dead > 0 })
	if !hasDead || l.groupsKnown.IsZero() {
		return chart{}
	}
	before := figures{unknown, unknown, unknown, unknown, unknown, unknown}
	before[consumerDead] = 0
	from, to := l.groupsKnown.Add(-Step), l.groupsKnown
	return chart{runs: []run{{uint32(from.Unix()), uint32(to.Unix()), before}}}
}

func (r *Recorder) consumer(c *control.ConsumerLag) *consumer {
	if l := r.logs[c.Log]; l != nil {
		return l.consumers[consumerKey{c.Kind, c.Name}]
	}
	return nil
}

// Stuck returns nil unless a consumer was stuck at its latest sample. The figures in c are newer, so they
// can end the mark early. The caller must not change the result.
func (r *Recorder) Stuck(c *control.ConsumerLag) *control.Stuck {
	r.mu.Lock()
	defer r.mu.Unlock()
	state := r.consumer(c)
	switch {
	case state == nil || state.stuck == nil:
		return nil
	case c.State != control.UsageCurrent:
		return state.stuck
	case state.stuck.Reason == control.StuckHungJob:
		if c.Lag == c.Delayed { // a new leader has the job ready, and not in flight
			return nil
		}
	case c.Paused:
		return nil
	case state.failing.stuck: // all its messages may be in a backoff
		if c.Lag == 0 {
			return nil
		}
	case c.Lag+c.Uncommitted == c.Delayed:
		return nil
	}
	return state.stuck
}

// OfConsumer returns a consumer's history during the span before the latest sample.
func (r *Recorder) OfConsumer(c *control.ConsumerLag, span time.Duration) *control.History {
	r.mu.Lock()
	defer r.mu.Unlock()
	var found *chart
	if state := r.consumer(c); state != nil {
		found = &state.chart
	}
	return found.window(r.latest, span, consumerColumns(c.Kind))
}

// OfLog is like [Recorder.OfConsumer] for the log with a full name.
func (r *Recorder) OfLog(name string, span time.Duration) *control.History {
	r.mu.Lock()
	defer r.mu.Unlock()
	l := r.logs[name]
	if l == nil {
		l = &logState{}
	}
	return l.chart.window(r.latest, span, logColumns(l.preset))
}
