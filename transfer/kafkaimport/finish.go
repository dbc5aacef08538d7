// SPDX-License-Identifier: Apache-2.0

package kafkaimport

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"time"

	"margay.dev/kafka/importapi"
	"margay.dev/transfer/kafkaimport/remote"
	"margay.dev/transfer/kafkaimport/rules"
	"margay.dev/wire/wait"
)

// Finished is the outcome of a topic's cut-over.
type Finished struct {
	Topic string `json:"topic"`
	// Already is set if the topic had been cut over before, and nothing was changed.
	Already bool `json:"already,omitempty"`
	// Problem is why the topic is still being imported, or else what the source has got since its cut-over.
	Problem string `json:"problem,omitempty"`
}

// cutOver is the state of one topic during [Importer.Finish].
type cutOver struct {
	waiting
	ends   []int64   // the source's, at the last look
	result *Finished // nil until the topic is done
}

// Finish ends the import of the selected topics. It waits until each has been copied completely, its groups
// have moved, and its source has not changed for [rules.EndsRest].
func (im *Importer) Finish(ctx context.Context, s Selection) (results []Finished, _ error) {
	pairs, err := im.copies(ctx, s)
	if err != nil {
		return nil, err
	}
	states := map[string]*cutOver{}
	for _, p := range pairs {
		states[p.name] = &cutOver{giveUp: time.Now().Add(im.cfg.Patience)}
	}
	for len(states) > 0 {
		names := slices.Sorted(maps.Keys(states))
		groups, err := im.groupsOf(ctx, im.unignored(), names)
		if err == nil {
			pairs, err = im.listPairsFully(ctx, Selection{Patterns: names})
		}
		if err != nil {
			return results, err
		}
		_ = each(len(names), topicsAtOnce, func(i int) error { // never fails
			p := pair{name: names[i]}
			if at, found := slices.BinarySearch(namesOf(pairs), p.name); found {
				p = pairs[at]
			}
			im.advanceCutOver(ctx, p, states[p.name], groups)
			return nil
		})
		for _, name := range names {
			if result := states[name].result; result != nil {
				results = append(results, *result)
				delete(states, name)
			}
		}
		if len(states) > 0 && !wait.Sleep(ctx, obstaclePoll) {
			return results, ctx.Err()
		}
	}
	return results, nil
}

func (im *Importer) advanceCutOver(ctx context.Context, p pair, c *cutOver, groups []group) {
	if p.hasCutOver() {
		c.result = &Finished{Topic: p.name, Already: true}
		if _, err := im.examine(ctx, p); err != nil {
			c.result.Problem = err.Error()
		}
		return
	}
	ends, obstacle := im.drainedEnds(ctx, p)
	if obstacle == nil {
		obstacle = groupObstacle(p.name, ends, groups)
	} else if c.reported == "" || time.Now().After(c.giveUp) { // it costs too much for every look
		_, cause := im.diagnose(ctx, p)
		if stop, ok := errors.AsType[*StopError](cause); ok { // no wait would help
			obstacle = stop
		}
	}
	same := slices.Equal(c.ends, ends)
	c.ends = ends
	rested, err := c.step(obstacle, same, rules.EndsRest, func(obstacle error) { im.note(p.name, "waiting: %v", obstacle) })
	if rested {
		err = im.cutOver(ctx, p, ends)
	}
	switch {
	case err != nil:
		c.result = &Finished{Topic: p.name, Problem: err.Error()}
	case rested:
		c.result = &Finished{Topic: p.name}
	}
}

// drainedEnds returns the source's ends if the copy has reached them all.
func (im *Importer) drainedEnds(ctx context.Context, p pair) (ends []int64, err error) {
	if err := p.check(); err != nil {
		return nil, err
	}
	var all []partitionPair
	err = im.retry(ctx, func() error {
		all, err = im.locateAll(ctx, p)
		return err
	})
	if err != nil {
		return nil, err
	}
	return endsIfDrained(p, all)
}

func endsIfDrained(p pair, all []partitionPair) (ends []int64, _ error) {
	const behind = "stop the topic's producers, and keep `kafka-import run` running"
	if len(all) < p.source.Partitions() {
		return nil, obstacleError("the source has more partitions than the copy; " + behind)
	}
	for _, s := range all {
		switch rules.DrainOf(s.copyBounds.End, s.sourceBounds) {
		case rules.InTransaction:
			return nil, obstaclef("a transaction is open in %s of the source", s.source)
		case rules.Behind:
			if _, continuity := rules.Resume(s.copyBounds.End, s.sourceBounds, p.harmlessGaps); continuity == rules.Truncated {
				return nil, truncated(s)
			}
			return nil, obstaclef("the copy of %s is behind the source; %s", s.source, behind)
		case rules.IsDrained:
			ends = append(ends, s.sourceBounds.End)
		}
	}
	return ends, nil
}

// groupObstacle returns why a group delays the cut-over of a topic whose source has the given ends.
func groupObstacle(topic string, ends []int64, groups []group) error {
	for _, g := range groups {
		if g.refused && g.concerns([]string{topic}) {
			return refusedName(g.name)
		}
		if g.reads(topic) {
			return obstaclef("group %s has members in the source; stop them, and run `margay kafka-import move`", g.name)
		}
		if slices.ContainsFunc(g.source.Pending, func(at remote.Partition) bool { return at.Topic == topic }) {
			return obstaclef("a transaction with an offset of group %s is open in the source", g.name)
		}
		for _, at := range g.partitions() {
			if at.Topic != topic || !g.blocksCutOver(at) {
				continue
			}
			if i := int(at.Index); i >= 0 && i < len(ends) && g.source.At(at).Offset > ends[i] {
				return obstaclef("group %s: %v", g.name, afterEnd(g, at, ends[i]))
			}
			return obstaclef("the offset of group %s in %s has not been copied; run `margay kafka-import move`", g.name, at)
		}
	}
	return nil
}

// cutOver makes the last checks of a topic that has rested at the given ends, and lets producers in.
func (im *Importer) cutOver(ctx context.Context, p pair, rested []int64) error {
	configs, err := im.checkedConfigs(ctx, p.name)
	if err != nil {
		return err
	}
	if err := im.retry(ctx, func() error { return im.fitSize(ctx, p.source, &configs) }); err != nil {
		return err
	}
	// This may take long, so the checks of the ends come after it.
	if err := im.compareKeys(ctx, p); err != nil {
		return err
	}
	if err := im.excuse(p.name, im.findTrimmed(ctx, p)); err != nil {
		return err
	}
	all, err := im.inspectAll(ctx, p)
	if err != nil {
		return err
	}
	if ends, err := endsIfDrained(p, all); err != nil || !slices.Equal(ends, rested) {
		return stopf("stop its producers, and finish it again", "the source has changed at the last moment")
	}
	err = im.retry(ctx, func() error {
		if all, err = im.locateAll(ctx, p); err != nil { // a leader may have moved
			return err
		}
		return cmp.Or(each(len(all), partitionsAtOnce, func(i int) error { return im.checkEnd(ctx, p, all[i]) }), im.trim(ctx, p, all))
	})
	if err != nil {
		return err
	}
	im.reportConfigs(p.name, configs)
	return im.endImport(ctx, p.name, configs.changes, cutOverRecord(p.importedFrom, rested))
}

// cutOverRecord returns the configs that record a cut-over at the given ends.
func cutOverRecord(source string, ends []int64) remote.Configs {
	return remote.Configs{importapi.FinishedSourceConfig: source, importapi.FinishedOffsetsConfig: strconv.FormatInt(sum(ends), 10)}
}

// endImport lets producers in. The record is part of the same change, so a crash cannot separate the two.
func (im *Importer) endImport(ctx context.Context, topic string, changes, record remote.Configs) error {
	all := maps.Clone(changes)
	maps.Copy(all, record)
	return im.retry(ctx, func() error { return im.target.EndImport(ctx, topic, all, false) })
}

func (im *Importer) warnOfNoRecord(topic string, cause error) {
	im.warn(topic, "the cut-over is not recorded, so `status` and `verify` will not report writes to the source: %v", cause)
}
