// SPDX-License-Identifier: Apache-2.0

package kafkaimport

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"margay.dev/transfer/kafkaimport/remote"
	"margay.dev/transfer/kafkaimport/rules"
	"margay.dev/wire/wait"
)

// Moved is the outcome of a group's move.
type Moved struct {
	Group   string `json:"group"`
	Offsets int    `json:"offsets"` // how many were copied or found equal
	// Already is set if the group had moved before or has members in Margay, and nothing was changed.
	Already bool `json:"already,omitempty"`
	// Problem is why the group has not moved. It is empty if it has.
	Problem string `json:"problem,omitempty"`
}

// move is the state of one group during [Importer.Move].
type move struct {
	waiting
	last map[remote.Partition]rules.Commit
	// clamped has the source's end in each partition with a commit after it, at the first look. A later end
	// would run away from the copy.
	clamped map[remote.Partition]int64
	result  *Moved // nil until the group is done
}

// Move copies the final offsets of the selected groups, reads them back, and records the move. It waits until
// their members have left the source and their offsets have been imported. A group that has moved is not changed.
//
// With force, it also overwrites offsets that are ahead of the source's or absent there, and leaves out those in
// topics that Margay lacks. An offset after the source's end becomes that end. A group that is named in full moves
// again if its offsets in the source have changed since its move.
func (im *Importer) Move(ctx context.Context, s Selection, force bool) (results []Moved, _ error) {
	var moves map[string]*move
	giveUp := time.Now().Add(im.cfg.Patience)
	for first := true; first || len(results) < len(moves); first = false {
		if !first && !wait.Sleep(ctx, obstaclePoll) {
			return results, ctx.Err()
		}
		look, groups, err := im.lookAtGroups(ctx, s, force)
		if err == nil && first {
			moves, err = look.begin(groups, giveUp)
		}
		if err != nil {
			return results, err
		}
		for _, name := range slices.Sorted(maps.Keys(moves)) {
			if m := moves[name]; m.result == nil {
				m.result = look.advance(ctx, m, name, groups)
				if m.result != nil {
					results = append(results, *m.result)
				}
			}
		}
	}
	return results, nil
}

// mover makes one look of [Importer.Move].
type mover struct {
	*view
	selection Selection
	force     bool
}

func (im *Importer) lookAtGroups(ctx context.Context, s Selection, force bool) (mover, []group, error) {
	pairs, err := im.listPairsFully(ctx, everything)
	if err != nil {
		return mover{}, nil, err
	}
	look := mover{im.newView(pairs), s, force}
	pairs = slices.DeleteFunc(pairs, func(p pair) bool { return !p.importing() && !p.hasCutOver() })
	groups, err := im.groupsOf(ctx, s, namesOf(pairs))
	return look, groups, err
}

// begin returns the state of each group that is to move. It reports those that a pattern matches in vain.
func (v mover) begin(groups []group, giveUp time.Time) (map[string]*move, error) {
	moves := map[string]*move{}
	for _, g := range groups {
		named := v.selection.names(g.name)
		switch {
		case !named && g.refused:
			v.im.warn("", "%v", refusedName(g.name))
		case !named && !g.concerns(v.importing) && !v.hasMoved(g): // it may have begun in the source after the cut-over
			v.im.warn("", "group %s has offsets only in finished topics, and Margay lacks them; to copy them, name the group in full", g.name)
		default:
			moves[g.name] = &move{giveUp: giveUp, clamped: map[remote.Partition]int64{}}
		}
	}
	const remedy = "check the name, that the source's login may describe the group, and that `kafka-import run` copies its topics; " +
		"if they are finished, `finish` has checked the group's offsets, unless it was forced"
	return moves, v.selection.require(slices.Collect(maps.Keys(moves)), "group of the topics that are being imported", remedy)
}

// advance returns a group's outcome, or nil to look again.
func (v mover) advance(ctx context.Context, m *move, name string, groups []group) *Moved {
	i := slices.IndexFunc(groups, func(g group) bool { return g.name == name })
	if i < 0 {
		return &Moved{Group: name, Problem: "it has no offsets in the topics that are being imported"}
	}
	g := v.reopened(groups[i])
	if v.hasMoved(g) {
		v.warnOfSource(g)
		return &Moved{Group: name, Already: true}
	}
	final, obstacle := v.finalCommits(ctx, m, g)
	if obstacle == nil && g.copyMembers.Count > 0 {
		return &Moved{Group: name, Already: true}
	}
	same := maps.Equal(m.last, g.source.Stable)
	m.last = g.source.Stable
	rested, err := m.step(obstacle, same, rules.CommitsRest, func(obstacle error) { v.im.note("", "group %s waits: %v", name, obstacle) })
	if rested {
		err = v.commitFinal(ctx, m, g, final)
	}
	switch {
	case err != nil:
		return &Moved{Group: name, Problem: err.Error()}
	case rested:
		return &Moved{Group: name, Offsets: len(final)}
	}
	return nil
}

// reopened returns a group without the record of its move, if the operator asks to move it again. Force alone is
// no such request: it may be meant for another group of a pattern, or be part of a repeated command.
func (v mover) reopened(g group) group {
	importing := func(topic string) bool { return v.pairs[topic].importing() }
	outdated := func(at remote.Partition) bool {
		return importing(at.Topic) && g.copy.MoveIn(at).Outdated(g.source.At(at))
	}
	if v.force && v.selection.names(g.name) && slices.ContainsFunc(g.partitions(), outdated) {
		g.copy = g.copy.WithoutMoves(importing)
	}
	return g
}

// owed returns the partitions in which a move copies the group's commit.
func (v mover) owed(g group) []remote.Partition {
	return slices.DeleteFunc(g.partitions(), func(at remote.Partition) bool {
		p := v.pairs[at.Topic]
		if p.hasCutOver() { // the cut-over has checked every group that it could find
			return p.source == nil || int(at.Index) >= p.copy.Partitions() || g.copy.Moved() || g.copy.HasTopic(at.Topic)
		}
		return !p.importing() || g.copy.MoveIn(at).Recorded
	})
}

// hasMoved reports whether a record of a move or a cut-over covers all of a group's commits.
func (v mover) hasMoved(g group) bool {
	return len(v.owed(g)) == 0 && (g.copy.Moved() || !g.concerns(v.importing))
}

// warnOfSource reports what the source has of a group that has moved, and Margay ignores.
func (v mover) warnOfSource(g group) {
	if g.sourceMembers.Count > 0 {
		v.im.warn("", "group %s has moved, and has %s in the source", g.name, count(g.sourceMembers.Count, "member"))
	}
	for _, at := range g.partitions() {
		p := v.pairs[at.Topic]
		switch {
		case p.importing() && g.copy.MoveIn(at).Outdated(g.source.At(at)):
			v.im.warn("", "group %s has moved, and its offset in %s of the source has changed since; if the group went back to the source, name it in full and add --force", g.name, at)
			return
		case p.hasCutOver() && g.blocksCutOver(at):
			v.im.warn("", "group %s is behind its offset %d in %s of the source, and that topic is finished", g.name, g.source.At(at).Offset, at)
			return
		}
	}
}

// finalCommits returns the commits with which a group starts in Margay, or why it cannot move now.
func (v mover) finalCommits(ctx context.Context, m *move, g group) (map[remote.Partition]rules.Commit, error) {
	switch {
	case g.refused:
		return nil, refusedName(g.name)
	case g.sourceMembers.Count > 0:
		return nil, obstaclef("it has %s in the source; stop them", count(g.sourceMembers.Count, "member"))
	case len(g.source.Pending) > 0:
		return nil, obstaclef("a transaction with its offset in %s is open in the source", g.source.Pending[0])
	}
	if err := v.checkOtherTopics(g); err != nil {
		return nil, err
	}
	final := map[remote.Partition]rules.Commit{}
	for _, at := range v.owed(g) {
		s, err := v.locate(ctx, at)
		if isLoss(err) && v.force { // the source's offsets mean nothing in that finished topic
			continue
		}
		if err != nil {
			return nil, err
		}
		if final[at], err = v.finalCommit(m, g, at, s); err != nil {
			return nil, err
		}
	}
	if g.copy.Moved() || g.copyMembers.Count > 0 { // its other offsets in Margay are its own
		return final, nil
	}
	// An offset that was copied, and then deleted in the source, would keep a consumer from starting afresh.
	for _, at := range inOrder(g.copy.Stable) {
		if g.source.At(at) != rules.NoCommit || !v.pairs[at.Topic].importing() {
			continue
		}
		if !v.force {
			return nil, stopf("if it was deleted in the source, add --force", "it has moved already: it has an offset in %s in Margay, and none in the source", at)
		}
		final[at] = rules.NoCommit
	}
	return final, nil
}

// checkOtherTopics fails if a group would lose its position in a topic that Margay has no copy of.
func (v mover) checkOtherTopics(g group) error {
	for _, at := range g.partitions() {
		switch p := v.pairs[at.Topic]; {
		case v.force || p.importing() || p.hasCutOver():
		case p.source == nil: // the source ignores the commits of a deleted topic
		case g.copy.At(at) != rules.NoCommit: // a cut-over without a record has checked it
		default:
			return stopf("import that topic too, or add --force if the group no longer reads it", "it has an offset in %s, which is not being imported", at.Topic)
		}
	}
	return nil
}

// finalCommit is [mover.finalCommits] for one partition. s is nil if that has not been added to the copy yet.
func (v mover) finalCommit(m *move, g group, at remote.Partition, s *partitionPair) (rules.Commit, error) {
	now, inUse, end := g.at(at), g.copyMembers.Count > 0, int64(-1)
	if s != nil {
		end = s.copyBounds.End
	}
	if s != nil && now.Source.Offset > s.sourceBounds.End && now.Copy != now.Source {
		if !v.force {
			return rules.NoCommit, afterEnd(g, at, s.sourceBounds.End)
		}
		if _, known := m.clamped[at]; !known {
			m.clamped[at] = s.sourceBounds.End
		}
		now.Source.Offset = m.clamped[at]
	}
	switch rules.StandingOf(now, end) {
	case rules.NotYet:
		return rules.NoCommit, obstaclef("its offset %d in %s has not been imported yet; `kafka-import run` must be running, and `kafka-import status` shows if the topic has stopped", now.Source.Offset, at)
	case rules.AheadOfSource:
		if !inUse && !v.force {
			return rules.NoCommit, stopf("if it was reset in the source, add --force", "it has moved already: its offset in %s is %d in Margay, and %d in the source", at, now.Copy.Offset, now.Source.Offset)
		}
	case rules.Uncopied:
		if inUse && now.Copy.Offset < now.Source.Offset {
			return rules.NoCommit, stopf("stop them, and move the group again", "it has members in Margay, which are behind its offset %d in %s of the source", now.Source.Offset, at)
		}
	case rules.Copied:
	}
	return now.Source, nil
}

// checkRecords fails unless the offsets mean the same records on both sides, and Margay has those that follow.
func (v mover) checkRecords(ctx context.Context, final map[remote.Partition]rules.Commit) error {
	for _, at := range inOrder(final) {
		if err := v.inspect(ctx, at.Topic); err != nil && !isLoss(err) { // a loss shifts no offset
			return fmt.Errorf("%s: %w", at.Topic, err)
		}
		if v.force {
			continue
		}
		s, err := v.locate(ctx, at)
		if err == nil && s != nil {
			err = v.im.retry(ctx, func() error { return v.im.findTrimmedFrom(ctx, v.pairs[at.Topic], *s, final[at].Offset) })
		}
		if stop := lossIn(err); stop != nil {
			return stopf("to let the group skip them, add --force", "%s", stop.Cause)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// commitFinal stores a group's offsets, and then the record of its move. Margay splits a large commit, so with a
// single one a crash could leave the record together with only some of the offsets.
func (v mover) commitFinal(ctx context.Context, m *move, g group, final map[remote.Partition]rules.Commit) error {
	if err := v.checkRecords(ctx, final); err != nil || len(final) == 0 {
		return err
	}
	target := v.im.target
	err := v.im.retry(ctx, func() (err error) {
		// Each write is conditional on a read, so that it cannot overwrite a later commit if it is delayed.
		if g.copy, err = target.Commits(ctx, g.name); err != nil {
			return err
		}
		g = v.reopened(g)
		if v.hasMoved(g) { // an earlier attempt or another process has stored the record
			return nil
		}
		if _, err := v.finalCommits(ctx, m, g); err != nil { // the group may have committed in Margay since the look
			return err
		}
		if err := target.Commit(ctx, g.name, g.copy, final); err != nil {
			return err
		}
		stored, err := target.Commits(ctx, g.name)
		if err != nil {
			return err
		}
		for at, want := range final {
			if got := stored.At(at); got.Offset != want.Offset {
				return stopf("stop the program that commits for it in Margay", "its offset in %s reads back as %d instead of %d", at, got.Offset, want.Offset)
			}
		}
		return target.RecordMove(ctx, g.name, stored, final, g.source)
	})
	if hasMembers(err) {
		return stopf("stop them, and move the group again", "it has got members in Margay during the move")
	}
	return err
}
