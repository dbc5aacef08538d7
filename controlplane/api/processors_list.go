// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"margay.dev/client"
	"margay.dev/controlplane/catalog"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// A listing takes two steps. The brokers' usage reports show which caches have a processor, and which shards
// are blocked. Only those caches are then read, for the input, the lag and the reasons.

const (
	// maxDescribed bounds the processors that one request reads. It reads them concurrently, so that an
	// unreachable one takes no time from the others.
	maxDescribed = 32
	// describeWithin bounds those reads. With the wait for the brokers' reports, it is below [control.DefaultTimeout].
	describeWithin = 2 * time.Second
)

type findProcessorsInput struct {
	PageInput
	PrefixInput
	Log string `query:"log" maxLength:"400" doc:"The exact full name of the cache that holds the state"`
}

func (a *API) registerProcessorList() {
	serve(a, route{
		id: "find-processors", method: http.MethodGet, path: "/v1/processors", tag: "processor", needs: anyToken(),
		summary: "List the processors of all namespaces. Returns those whose state the token may read or manage, at most 32 on a page.",
	}, func(ctx context.Context, in *findProcessorsInput) (*payload[control.ProcessorPage], error) {
		return respond(a.findProcessors(ctx, in))
	})
}

func (a *API) findProcessors(ctx context.Context, in *findProcessorsInput) (control.ProcessorPage, error) {
	paging := PageInput{Cursor: in.Cursor, Limit: min(in.Limit, maxDescribed)}
	key := func(p control.ProcessorSummary) string { return p.State }
	page, incomplete, err := a.rankedProcessors.page(ctx, [2]string{in.Prefix, in.Log}, paging, key, func() ([]control.ProcessorSummary, []string) {
		return a.measureProcessors(ctx, logFilter{prefix: in.Prefix, log: in.Log}, in.PageInput)
	})
	a.completeSummaries(ctx, page.Items)
	return control.ProcessorPage{Matches: page, Incomplete: incomplete[:min(len(incomplete), maxIncomplete)]}, err
}

// measureProcessors returns the processors that the token may see. For a short page among many caches, it
// measures only those that had a processor in the latest sample; see [standings].
func (a *API) measureProcessors(ctx context.Context, f logFilter, page PageInput) (all []control.ProcessorSummary, incomplete []string) {
	claims := claimsOf(ctx)
	f.granted = func(log string) bool { return allowsWholeLog(claims, log, token.Read, token.Manage) }
	q := a.query(claims, f)
	q.Class = catalog.Class(control.PresetCache)
	if s := a.standingsFor(q, page); s != nil {
		q.Among = s.processorStates
	}
	return a.cfg.Cluster.MeasureProcessors(ctx, q)
}

// completeSummaries adds what only the values of the reserved keys show, or else the error.
func (a *API) completeSummaries(ctx context.Context, all []control.ProcessorSummary) {
	if len(all) == 0 || a.cfg.DataPlane == nil {
		return
	}
	err := a.data.withClient(ctx, grantsToDescribe(claimsOf(ctx)), func(ctx context.Context, c *client.Client) error {
		ctx, cancel := context.WithTimeout(ctx, describeWithin)
		defer cancel()
		var reads sync.WaitGroup
		for i := range all {
			reads.Go(func() {
				if doc, err := describeProcessor(ctx, c, all[i].State); err != nil {
					all[i].Error = code.From(err).Message
				} else {
					all[i] = summaryOf(&doc)
				}
			})
		}
		reads.Wait()
		return nil
	})
	if err != nil {
		for i := range all {
			all[i].Error = err.Error()
		}
	}
}

func summaryOf(doc *control.ProcessorDocument) control.ProcessorSummary {
	s := control.ProcessorSummary{Name: doc.Name, State: doc.State, Input: doc.Input, Members: len(doc.Members), Error: doc.LagUnknown}
	if doc.LagUnknown == "" {
		s.Lag = new(doc.Lag)
	}
	for _, shard := range doc.Blocked() {
		s.Blocked = append(s.Blocked, shard.Shard)
		if s.FirstBlock == nil {
			s.FirstBlock = shard.Blocked
		}
	}
	return s
}

// markBlocked sets Blocked in the processors among a page of consumers. It gives up rather than delay the
// page, which may have waited for a broker already.
func (a *API) markBlocked(ctx context.Context, consumers []control.ConsumerLag, page PageInput) {
	listed := map[string]bool{}
	for i := range consumers {
		if consumers[i].Kind == control.ConsumerProcessor {
			listed[consumers[i].Name] = true
		}
	}
	if len(listed) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, describeWithin)
	defer cancel()
	// A cursor does not name the state, which may be in any namespace.
	blocked, _ := a.measureProcessors(ctx, logFilter{}, page)
	blocked = slices.DeleteFunc(blocked, func(p control.ProcessorSummary) bool { return len(p.Blocked) == 0 || !listed[p.Name] })
	blocked = blocked[:min(len(blocked), maxDescribed)]
	a.completeSummaries(ctx, blocked)
	for _, p := range blocked {
		i := slices.IndexFunc(consumers, func(c control.ConsumerLag) bool {
			return c.Kind == control.ConsumerProcessor && c.Name == p.Name && c.Log == p.Input
		})
		if i >= 0 && p.FirstBlock != nil {
			consumers[i].Blocked = &control.ConsumerBlock{Cache: p.State, Shards: p.Blocked, First: *p.FirstBlock}
		}
	}
}
