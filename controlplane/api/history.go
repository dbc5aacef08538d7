// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"sync"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/coordinator"
	"margay.dev/controlplane/internal/history"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// maxHistories bounds a page whose items each have a history.
const maxHistories = 100

// historyPage returns a smaller page if its items are to have a history of so many minutes.
func historyPage(page PageInput, minutes int) PageInput {
	if minutes > 0 {
		page.Limit = min(page.Limit, maxHistories)
	}
	return page
}

// RecordHistory samples all logs and consumers until ctx ends. Without it, they have no history, and none is
// marked as stuck. Call it once.
func (a *API) RecordHistory(ctx context.Context) {
	cluster := a.cfg.Cluster
	if cluster == nil {
		return
	}
	for interval := history.Step; ; {
		// All instances sample at the same times, so they agree on when a consumer got stuck.
		next := time.Now().Truncate(interval).Add(interval)
		if !wait.Sleep(ctx, time.Until(next)) {
			return
		}
		sample, survey := a.sample(ctx, cluster)
		sample.Time = next
		a.history.Add(sample)
		a.standings.Store(a.newStandings(survey, sample))
		interval = sample.Interval()
	}
}

func (a *API) sample(ctx context.Context, cluster *coordinator.Coordinator) (s *history.Sample, survey *catalog.Survey) {
	s = &history.Sample{}
	var asking sync.WaitGroup // both may wait for a broker, and two waits would approach the interval
	asking.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, history.Step)
		defer cancel()
		s.Kafka, s.KafkaComplete = a.kafka.groups(ctx, func(_, _ string) bool { return true }, func(string) bool { return true })
	})
	s.Logs, survey = cluster.SampleLogs(ctx)
	asking.Wait()
	return s, survey
}

// compareStuck puts the stuck consumers first. The latest leads, because a consumer that was abandoned long
// ago must not hide an incident.
func compareStuck(a, b *control.ConsumerLag) int {
	since := func(c *control.ConsumerLag) time.Time {
		if c.Stuck == nil {
			return time.Time{}
		}
		return c.Stuck.Since
	}
	return since(b).Compare(since(a))
}
