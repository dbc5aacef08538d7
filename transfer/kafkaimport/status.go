// SPDX-License-Identifier: Apache-2.0

package kafkaimport

import (
	"context"
	"slices"
)

// Status compares the copies and their groups with the source.
type Status struct {
	Topics []TopicStatus `json:"topics"`
	Groups []GroupStatus `json:"groups"`
	// Finished has the topics with the record of a cut-over. Their lag counts the offsets that Margay lacks.
	Finished []TopicStatus `json:"finished,omitempty"`
}

// TopicStatus is the state of one copy.
type TopicStatus struct {
	Topic      string `json:"topic"`
	Partitions int    `json:"partitions"`
	Lag        int64  `json:"lag"` // in offsets
	// LagUnknown is set if the source's ends could not be compared, so that Lag counts nothing.
	LagUnknown bool `json:"lag_unknown,omitempty"`
	// Problem is why the copy cannot follow its source or be cut over, or what a finished topic lacks.
	Problem string `json:"problem,omitempty"`
}

// GroupStatus is the state of a group that reads one of the copies.
type GroupStatus struct {
	Group         string   `json:"group"`
	Topics        []string `json:"topics"`
	SourceMembers int      `json:"source_members"`
	MargayMembers int      `json:"margay_members"`
	// Uncopied counts the partitions of the copies in which the group's offset is behind the source's.
	Uncopied int `json:"uncopied"`
	// Moved is set if the group's move is recorded.
	Moved bool `json:"moved,omitempty"`
	// Problem is why the group cannot move without a decision of the operator.
	Problem string `json:"problem,omitempty"`
}

// Status needs no running importer. It finds a stopped topic by the checks that have stopped it.
func (im *Importer) Status(ctx context.Context, s Selection) (Status, error) {
	pairs, err := im.copies(ctx, s)
	if err != nil {
		return Status{}, err
	}
	topics := make([]TopicStatus, len(pairs))
	err = each(len(pairs), topicsAtOnce, func(i int) (err error) {
		t := &topics[i]
		t.Topic, t.Partitions = pairs[i].name, pairs[i].copy.Partitions()
		t.LagUnknown = !pairs[i].comparable()
		t.Lag, err = im.examine(ctx, pairs[i])
		t.Problem, err = problemIn(err)
		return err
	})
	if err != nil {
		return Status{}, err
	}
	status := Status{Topics: []TopicStatus{}, Groups: []GroupStatus{}}
	for i, p := range pairs {
		if p.hasCutOver() {
			status.Finished = append(status.Finished, topics[i])
		} else {
			status.Topics = append(status.Topics, topics[i])
		}
	}
	v := im.newView(pairs)
	groups, err := im.groupsOf(ctx, im.unignored(), v.importing)
	// A full disk can make the groups unreadable too. Their error must not hide the cause that a topic has shown.
	if err != nil && ctx.Err() == nil && slices.ContainsFunc(topics, func(t TopicStatus) bool { return t.Problem != "" }) {
		im.warn("", "the groups are left out: %v", err)
		return status, nil
	}
	for _, g := range groups {
		status.Groups = append(status.Groups, v.statusOf(ctx, g))
	}
	return status, err
}

// examine returns a topic's lag, and what will stop its cut-over as far as that shows without reading all records.
func (im *Importer) examine(ctx context.Context, p pair) (lag int64, _ error) {
	if p.hasCutOver() {
		late, err := im.findLate(ctx, p)
		return late, im.excuse(p.name, err)
	}
	all, err := im.diagnose(ctx, p)
	for _, partition := range all {
		lag += partition.lag()
	}
	if err != nil {
		return lag, err
	}
	unadded, err := im.unaddedLag(ctx, p)
	lag += unadded
	if err != nil {
		return lag, err
	}
	if err := im.excuse(p.name, im.findTrimmed(ctx, p)); err != nil {
		return lag, err
	}
	_, err = im.checkedConfigs(ctx, p.name)
	return lag, err
}

func (v *view) statusOf(ctx context.Context, g group) GroupStatus {
	s := GroupStatus{
		Group: g.name, Topics: append([]string{}, g.topics()...), Moved: g.copy.Moved(),
		SourceMembers: g.sourceMembers.Count, MargayMembers: g.copyMembers.Count,
	}
	for _, at := range g.partitions() {
		if !v.pairs[at.Topic].importing() || !g.blocksCutOver(at) {
			continue
		}
		s.Uncopied++
		// The topic's own row has the cause of a failure.
		if both, err := v.locate(ctx, at); err == nil && both != nil && g.source.At(at).Offset > both.sourceBounds.End {
			s.Problem = afterEnd(g, at, both.sourceBounds.End).Error()
		}
	}
	if g.refused {
		s.Problem = refusedName(g.name).Error()
	}
	return s
}
