// SPDX-License-Identifier: Apache-2.0

package usage

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"margay.dev/broker/host"
	"margay.dev/internal/brokerapi"
	"margay.dev/router"
	"margay.dev/wire/control"
)

const (
	// examineTimeout is how long the status waits for a busy shard. Heartbeats wait for the status.
	examineTimeout = 250 * time.Millisecond
	// logPause is the least time between two log lines for one condition of one log.
	logPause = 10 * time.Minute
)

// Warnings returns the conditions of the shards that the broker leads, in order of their logs, and those of tenants.
func (m *Meter) Warnings(ctx context.Context) (all []control.StatusWarning) {
	ctx, cancel := context.WithTimeout(ctx, examineTimeout)
	defer cancel()
	shards := m.Host.Shards()
	var wg sync.WaitGroup
	for _, s := range shards {
		if s.NeedsExamination() {
			wg.Go(func() { _ = s.Examine(ctx) }) // a shard that fails keeps its previous conditions
		}
	}
	wg.Wait()
	for _, s := range shards {
		log, conditions := m.conditionsOf(s)
		for _, c := range conditions {
			all = append(all, control.StatusWarning{Name: c.Name, Log: log, Reason: log + ": " + c.Reason})
		}
	}
	for tenant, reason := range m.Quotas.RefusingConnections() {
		m.logCondition("tenant", tenant, brokerapi.Condition{Name: control.ConditionQuota, Reason: reason})
		all = append(all, control.StatusWarning{Name: control.ConditionQuota, Reason: reason})
	}
	slices.SortFunc(all, func(a, b control.StatusWarning) int {
		return cmp.Or(cmp.Compare(a.Log, b.Log), cmp.Compare(a.Reason, b.Reason))
	})
	return all
}

// conditionsOf returns the full name of a shard's log, and the shard's conditions, which it also logs. The status,
// the metrics and the reports all get them here, so they agree.
func (m *Meter) conditionsOf(s *host.Shard) (log string, all []brokerapi.Condition) {
	l, found := m.Table.Load().ByID(router.LogID(s.Ref.Log))
	if !found {
		return "", nil
	}
	all = s.Conditions(func(cursor string) bool { return m.isReading(s.Ref, cursor) })
	if reason := m.Quotas.Refusing(l.Name); reason != "" {
		all = append(all, brokerapi.Condition{Name: control.ConditionQuota, Reason: reason})
	}
	for _, c := range all {
		m.logCondition("log", l.Name, c)
	}
	return l.Name, all
}

// logCondition logs the condition of a log or a tenant, unless it has done so lately.
func (m *Meter) logCondition(kind, name string, c brokerapi.Condition) {
	if m.logged.add(series{name, c.Name}, time.Now()) {
		m.Logger.Warn("a condition needs attention", kind, name, "condition", c.Name, "reason", c.Reason)
	}
}

// recentSet remembers its members for logPause. The zero value is empty. It is safe for concurrent use.
type recentSet struct {
	mu    sync.Mutex
	added map[series]time.Time
	swept time.Time
}

// add reports whether the member is new.
func (r *recentSet) add(member series, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.swept) >= logPause {
		r.swept = now
		maps.DeleteFunc(r.added, func(_ series, at time.Time) bool { return now.Sub(at) >= logPause })
	}
	if now.Sub(r.added[member]) < logPause {
		return false
	}
	if r.added == nil {
		r.added = map[series]time.Time{}
	}
	r.added[member] = now
	return true
}
