// SPDX-License-Identifier: Apache-2.0

package kafkaimport

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"margay.dev/cmd/internal/kafkaimport/remote"
	"margay.dev/cmd/internal/kafkaimport/rules"
	"margay.dev/wire/wait"
)

// obstaclePoll is how often a move or a cut-over looks whether its obstacles have gone.
const obstaclePoll = time.Second

// Moved is the outcome of a group's move.
type Moved struct {
	Group   string `json:"group"`
	Offsets int    `json:"offsets"` // how many were copied or found equal
	// Already is set if the group has members in Margay, and nothing was changed.
	Already bool `json:"already,omitempty"`
	// Problem is why the group has not moved. It is empty if it has.
	Problem string `json:"problem,omitempty"`
}

// obstacleError is a reason to wait.
type obstacleError string

func (e obstacleError) Error() string { return string(e) }

func obstaclef(format string, args ...any) error { return obstacleError(fmt.Sprintf(format, args...)) }

// waiting tracks one group or topic until it has been free of obstacles for long enough.
type waiting struct {
	giveUp     time.Time
	clearSince time.Time // zero while there is an obstacle
	reported   string
}

// step takes the result of a look. same means that nothing has changed since the last one. It returns whether
// the subject has rested, or why to abandon it.
func (w *waiting) step(obstacle error, same bool, rest time.Duration, report func(error)) (rested bool, _ error) {
	if obstacle == nil && !same && !w.clearSince.IsZero() {
		obstacle = obstacleError("the source still changes")
	}
	if obstacle == nil {
		if w.clearSince.IsZero() {
			w.clearSince = time.Now()
		}
		return time.Since(w.clearSince) >= rest, nil
	}
	w.clearSince = time.Time{}
	if _, passes := errors.AsType[obstacleError](obstacle); !passes || time.Now().After(w.giveUp) {
		return false, obstacle
	}
	if obstacle.Error() != w.reported {
		w.reported = obstacle.Error()
		report(obstacle)
	}
	return false, nil
}

// move is the state of one group during [Importer.Move].
type move struct {
	waiting
	last   map[remote.Partition]rules.Commit
	result *Moved // nil until the group is done
}

// Move copies the final offsets of the selected groups, and reads them back. It waits until their members have
// left the source and their offsets have been imported. With force, it also overwrites offsets that are
// ahead of the source's or absent there, and leaves out those in topics that Margay lacks.
func (im *Importer) Move(ctx context.Context, s Selection, force bool) (results []Moved, _ error) {
	moves := map[string]*move{}
	giveUp := time.Now().Add(im.cfg.Patience)
	for first := true; first || len(results) < len(moves); first = false {
		if !first && !wait.Sleep(ctx, obstaclePoll) {
			return results, ctx.Err()
		}
		view, groups, err := im.lookAtGroups(ctx, s)
		if err != nil {
			return results, err
		}
		if first {
			for _, g := range groups {
				moves[g.name] = &move{waiting: waiting{giveUp: giveUp}}
			}
			const remedy = "check the name, that the source's login may describe the group, and that `kafka-import run` copies its topics; " +
				"if they are finished, `finish` has checked the group's offsets, unless it was forced"
			if err := s.require(slices.Collect(maps.Keys(moves)), "group of the topics that are being imported", remedy); err != nil {
				return nil, err
			}
		}
		view.force = force
		for _, name := range slices.Sorted(maps.Keys(moves)) {
			if m := moves[name]; m.result == nil {
				m.result = im.advance(ctx, view, m, name, groups)
				if m.result != nil {
					results = append(results, *m.result)
				}
			}
		}
	}
	return results, nil
}

// view is the topics at one look of a move.
type view struct {
	force     bool
	pairs     map[string]pair
	located   map[string][]sides
	inspected map[string]error
}

func (im *Importer) lookAtGroups(ctx context.Context, s Selection) (*view, []group, error) {
	pairs, err := im.surveyFully(ctx, everything)
	if err != nil {
		return nil, nil, err
	}
	v := &view{pairs: map[string]pair{}, located: map[string][]sides{}, inspected: map[string]error{}}
	for _, p := range pairs {
		v.pairs[p.name] = p
	}
	groups, err := im.groupsOf(ctx, s, namesOf(slices.DeleteFunc(pairs, func(p pair) bool { return !p.importing() })))
	return v, groups, err
}

// advance returns a group's outcome, or nil to look again.
func (im *Importer) advance(ctx context.Context, v *view, m *move, name string, groups []group) *Moved {
	i := slices.IndexFunc(groups, func(g group) bool { return g.name == name })
	if i < 0 {
		return &Moved{Group: name, Problem: "it has no offsets in the topics that are being imported"}
	}
	g := groups[i]
	final, obstacle := im.finalCommits(ctx, v, g)
	if obstacle == nil && g.copyMembers.Count > 0 {
		return &Moved{Group: name, Already: true}
	}
	same := maps.Equal(m.last, g.source.Stable)
	m.last = g.source.Stable
	rested, err := m.step(obstacle, same, rules.CommitsRest, func(obstacle error) { im.note("", "group %s waits: %v", name, obstacle) })
	if rested {
		err = im.commitFinal(ctx, v, g, final)
	}
	switch {
	case err != nil:
		return &Moved{Group: name, Problem: err.Error()}
	case rested:
		return &Moved{Group: name, Offsets: len(final)}
	}
	return nil
}

// finalCommits returns the commits with which a group starts in Margay, or why it cannot move now.
func (im *Importer) finalCommits(ctx context.Context, v *view, g group) (map[remote.Partition]rules.Commit, error) {
	switch {
	case g.sourceMembers.Count > 0:
		return nil, obstaclef("it has %s in the source; stop them", count(g.sourceMembers.Count, "member"))
	case len(g.source.Pending) > 0:
		return nil, obstaclef("a transaction with its offset in %s is open in the source", g.source.Pending[0])
	}
	final := map[remote.Partition]rules.Commit{}
	for _, at := range g.partitions() {
		p, now := v.pairs[at.Topic], g.at(at)
		if !p.importing() {
			// A cut-over has checked the commits of its topic. The source ignores those of a deleted one.
			if p.source != nil && now.Copy == rules.NoCommit && !v.force {
				return nil, stopf("import that topic too, or add --force if the group no longer reads it", "it has an offset in %s, which is not being imported", at.Topic)
			}
			continue
		}
		end, err := im.endIn(ctx, v, at)
		if err != nil {
			return nil, err
		}
		if err := checkStanding(g, at, end, v.force); err != nil {
			return nil, err
		}
		final[at] = now.Source
	}
	// An offset that was copied, and then deleted in the source, would keep a consumer from starting afresh.
	for _, at := range inOrder(g.copy.Stable) {
		if g.source.At(at) != rules.NoCommit || !v.pairs[at.Topic].importing() || g.copyMembers.Count > 0 {
			continue
		}
		if !v.force {
			return nil, stopf("if it was deleted in the source, add --force", "it has moved already: it has an offset in %s in Margay, and none in the source", at)
		}
		final[at] = rules.NoCommit
	}
	return final, nil
}

func checkStanding(g group, at remote.Partition, end int64, force bool) error {
	now, inUse := g.at(at), g.copyMembers.Count > 0
	switch rules.StandingOf(now, end) {
	case rules.NotYet:
		return obstaclef("its offset %d in %s has not been imported yet; `kafka-import run` must be running, and `kafka-import status` shows if the topic has stopped", now.Source.Offset, at)
	case rules.AheadOfSource:
		if !inUse && !force {
			return stopf("if it was reset in the source, add --force", "it has moved already: its offset in %s is %d in Margay, and %d in the source", at, now.Copy.Offset, now.Source.Offset)
		}
	case rules.Uncopied:
		if inUse && now.Copy.Offset < now.Source.Offset {
			return stopf("stop them, and move the group again", "it has members in Margay, which are behind its offset %d in %s of the source", now.Source.Offset, at)
		}
	case rules.Copied:
	}
	return nil
}

// endIn returns a copy's end, which is -1 in a partition that has not been added yet.
func (im *Importer) endIn(ctx context.Context, v *view, at remote.Partition) (int64, error) {
	p := v.pairs[at.Topic]
	if _, known := v.located[p.name]; !known {
		var all []sides
		err := p.check()
		if err == nil {
			err = im.retry(ctx, func() error {
				all, err = im.locateAll(ctx, p)
				return err
			})
		}
		if err != nil {
			return 0, fmt.Errorf("%s: %w", p.name, err)
		}
		v.located[p.name] = all
	}
	if all := v.located[p.name]; at.Index >= 0 && int(at.Index) < len(all) {
		return all[at.Index].copyBounds.End, nil
	}
	return -1, nil
}

// commitFinal first checks that the offsets mean the same records on both sides.
func (im *Importer) commitFinal(ctx context.Context, v *view, g group, final map[remote.Partition]rules.Commit) error {
	for at := range final {
		if _, known := v.inspected[at.Topic]; !known {
			_, v.inspected[at.Topic] = im.inspectAll(ctx, v.pairs[at.Topic])
		}
		if err := v.inspected[at.Topic]; err != nil && !isLoss(err) { // a loss shifts no offset
			return fmt.Errorf("%s: %w", at.Topic, err)
		}
	}
	if len(final) == 0 {
		return nil
	}
	return im.retry(ctx, func() (err error) {
		// The write is conditional on this read, so that it cannot overwrite a later commit if it is delayed.
		if g.copy, err = im.target.Commits(ctx, g.name); err != nil {
			return err
		}
		if _, err := im.finalCommits(ctx, v, g); err != nil { // the group may have committed in Margay since the look
			return err
		}
		err = im.target.Commit(ctx, g.name, g.copy, final)
		if hasMembers(err) {
			return stopf("stop them, and move the group again", "it has got members in Margay during the move")
		}
		if err != nil {
			return err
		}
		stored, err := im.target.Commits(ctx, g.name)
		for at, want := range final {
			if got := stored.At(at); err == nil && got.Offset != want.Offset {
				return stopf("stop the program that commits for it in Margay", "its offset in %s reads back as %d instead of %d", at, got.Offset, want.Offset)
			}
		}
		return err
	})
}
