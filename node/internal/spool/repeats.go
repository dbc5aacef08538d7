// SPDX-License-Identifier: Apache-2.0

package spool

import (
	"maps"
	"slices"
	"time"

	"margay.dev/internal/audit"
	"margay.dev/wire/control"
)

// This file keeps frequent commands from displacing others. It acts once a command's result is known, because
// different results must not share an entry. A command is futile if it has certainly changed nothing.
//
//  1. A refusal that clients retry is held briefly, and counts the retries.
//  2. After [maxEqual] equal commands with one result, a summary counts further ones for [summaryInterval].
//     A caller's futile commands are equal whatever their resource, because it can invent any number of names.
//  3. After [maxFutile] entries of futile commands, one summary for each result counts those of all callers.
//
// The caller of each function holds the spool's lock.

const (
	// maxEqual is the number of equal commands that get an entry each. Kafka Streams trims every 30 s,
	// and would otherwise displace all other entries within days.
	maxEqual = 10
	// summaryInterval is how long one entry counts further commands. A pause of that length resets the count.
	summaryInterval = time.Hour
	// maxSummaries bounds the entries that count at once, so that they cannot fill the spool.
	maxSummaries = 512
	// maxFutile bounds the entries of futile commands in each summaryInterval.
	maxFutile = 100

	// retryWindow is how long an entry waits for a retry. Clients pause for about a second at most.
	retryWindow = 3 * time.Second
	// maxRetryHold bounds the time for which retries delay their entry.
	maxRetryHold = time.Minute

	// severalResources is the detail of a summary whose resource is only that of its first command.
	severalResources = "resources=several"
)

// tallyKey is what the commands of a summary have in common.
type tallyKey struct {
	seriesKey
	tenant, result  string
	partial, futile bool
}

func tallyKeyOf(e *entry) tallyKey {
	key := tallyKey{seriesKey: e.seriesKey, tenant: e.stored.Tenant, result: e.stored.Result, partial: e.results.failed > 0}
	if e.results.futile() {
		key.futile, key.resource, key.detail = true, "", ""
	}
	return key
}

// tally counts the commands with one [tallyKey].
type tally struct {
	commands int
	summary  *entry // the latest summary, or nil
}

// futileBudget counts the entries of all callers' futile commands.
type futileBudget struct {
	since     time.Time
	entries   int
	summaries map[string]*entry // by result
}

// take reports whether a futile command may have an entry, and counts it.
func (b *futileBudget) take(now time.Time) bool {
	if now.Sub(b.since) >= summaryInterval {
		*b = futileBudget{since: now, summaries: map[string]*entry{}}
	}
	b.entries++
	return b.entries <= maxFutile
}

// conclude gives an open entry its result, and then seals it, holds it or counts it in another.
func (sp *Spool) conclude(e *entry) {
	now := time.Now()
	e.results.describe(&e.stored)
	if first := e.series.retried; first.isCounting() {
		if e.results.retryable() && e.stored.Result == first.stored.Result && now.Sub(first.heldSince) < maxRetryHold {
			sp.countRetry(first, e)
			return
		}
		sp.seal(first) // so that it precedes the attempt that has ended the retries
	}
	t := sp.tallies.of(tallyKeyOf(e), now)
	t.commands++
	switch {
	case t.summary.isCounting():
		sp.countIn(t.summary, e)
	case sp.stopped || sp.draining:
		sp.seal(e)
	case e.results.futile() && !sp.futile.take(now):
		sp.countFutile(e)
	case sp.summaries >= maxSummaries:
		sp.seal(e)
	case t.commands > maxEqual:
		t.summary = e
		if !e.results.futile() {
			e.series.summary = e
		}
		sp.hold(e, summaryInterval)
	case e.results.retryable():
		e.series.retried = e
		sp.hold(e, retryWindow)
	default:
		sp.seal(e)
	}
}

// concludeFutile makes space, so that a burst of futile commands cannot cost another command its entry.
func (sp *Spool) concludeFutile() {
	var futile []*entry
	for _, e := range sp.waiting {
		if e.state == open && e.running == 0 && e.results.futile() {
			futile = append(futile, e)
		}
	}
	for _, e := range futile {
		sp.conclude(e)
	}
}

// hold lets an entry count later commands for some time.
func (sp *Spool) hold(e *entry, period time.Duration) {
	e.stopTimer()
	e.state, e.heldSince = counting, time.Now()
	sp.summaries++
	sp.noteChange(e)
	e.timer = time.AfterFunc(period, func() {
		sp.mu.Lock()
		defer sp.unlock()
		if e.state == counting {
			sp.seal(e)
		}
	})
}

// countIn replaces an entry by a count in a summary, which takes its detail.
func (sp *Spool) countIn(summary, e *entry) {
	summary.stored.Repeats++
	if e.stored.Resource != summary.stored.Resource || summary.stored.Detail == severalResources {
		summary.stored.Detail = severalResources
	} else {
		summary.stored.Detail = e.stored.Detail
	}
	sp.noteChange(summary)
	e.stopTimer()
	sp.release(e)
	at := slices.Index(sp.waiting, e)
	sp.waiting = slices.Delete(sp.waiting, at, at+1)
}

// countRetry keeps the shards of all attempts, because each shard is retried at its own pace.
func (sp *Spool) countRetry(first, e *entry) {
	sp.countIn(first, e)
	maps.Copy(first.parts.shards, e.parts.shards)
	first.stored.Detail = first.parts.detail()
	first.timer.Reset(retryWindow)
}

// countFutile counts a command in the summary that names no caller.
func (sp *Spool) countFutile(e *entry) {
	s := e.stored
	e.stored = control.AuditEntry{Time: s.Time, Node: s.Node, Key: s.Key, Action: audit.Overflow, Result: s.Result}
	if summary := sp.futile.summaries[s.Result]; summary.isCounting() {
		sp.countIn(summary, e)
		return
	}
	sp.futile.summaries[s.Result] = e
	sp.hold(e, summaryInterval)
}
