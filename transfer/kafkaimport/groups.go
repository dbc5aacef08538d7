// SPDX-License-Identifier: Apache-2.0

package kafkaimport

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"margay.dev/transfer/kafkaimport/remote"
	"margay.dev/transfer/kafkaimport/rules"
)

// group is a consumer group on both sides.
type group struct {
	name                       string
	sourceMembers, copyMembers remote.Members
	source, copy               remote.Commits
	// refused is set if Margay refuses the group's name, such as an empty one. Its side is then empty.
	refused bool
}

func (g group) at(p remote.Partition) rules.Seen {
	return rules.Seen{Source: g.source.At(p), Copy: g.copy.At(p)}
}

// partitions returns those in which the group has committed in the source, in order.
func (g group) partitions() []remote.Partition { return inOrder(g.source.Stable) }

func inOrder(commits map[remote.Partition]rules.Commit) []remote.Partition {
	return slices.SortedFunc(maps.Keys(commits), func(a, b remote.Partition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Index, b.Index))
	})
}

// topics returns those in which the group has stable or pending commits in the source, in order.
func (g group) topics() (names []string) {
	for _, p := range append(g.partitions(), g.source.Pending...) {
		names = append(names, p.Topic)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// reads reports whether the group's members in the source may be reading a topic.
func (g group) reads(topic string) bool {
	m := g.sourceMembers
	return slices.Contains(m.Topics, topic) || (m.Opaque && slices.Contains(g.topics(), topic))
}

// concerns reports whether the group reads one of the topics in the source, or has moved in one.
func (g group) concerns(topics []string) bool {
	read := append(g.topics(), g.sourceMembers.Topics...)
	return slices.ContainsFunc(topics, func(topic string) bool {
		return slices.Contains(read, topic) || g.copy.MoveIn(remote.Partition{Topic: topic}).Recorded
	})
}

// blocksCutOver reports whether the group's commit in a partition has yet to be copied.
func (g group) blocksCutOver(at remote.Partition) bool {
	return rules.BlocksCutOver(g.at(at), g.copyMembers.Count > 0 || g.copy.MoveIn(at).Recorded)
}

// refusedName is why a group whose name Margay refuses stops a cut-over.
func refusedName(group string) *StopError {
	remedy := fmt.Sprintf("give its consumers another group, and add --ignore-group %q to `kafka-import finish`", group)
	return stopf(remedy, "Margay refuses the name of group %q", group)
}

// afterEnd is why a group cannot move with a commit that the source's partition has not reached.
func afterEnd(g group, at remote.Partition, end int64) *StopError {
	return stopf("reset it in the source, or let the group start at that end with `kafka-import move --force`",
		"the offset %d in %s is after the source's end, %d", g.source.At(at).Offset, at, end)
}

// candidate is a name that may be that of a group of the source.
type candidate struct {
	remote.Listed
	unlisted bool // the source does not list it
	named    bool // the operator has given the name in full
}

// candidates returns the selected names in order. Some sources, such as Event Hubs, list no group without
// members. The names that the operator gives and those of Margay's groups are therefore tried too.
func (im *Importer) candidates(ctx context.Context, s Selection) ([]candidate, error) {
	inSource, err := im.source.Groups(ctx)
	if err != nil {
		return nil, err
	}
	inMargay, err := im.target.Groups(ctx)
	if err != nil && !Refused(err) {
		return nil, err
	}
	byName := map[string]candidate{}
	for _, g := range inMargay {
		byName[g.Name] = candidate{Name: g.Name, unlisted: true}
	}
	for _, name := range s.Patterns {
		if !strings.ContainsAny(name, "*?") {
			byName[name] = candidate{Name: name, unlisted: true, named: true}
		}
	}
	for _, g := range inSource {
		byName[g.Name] = candidate{Listed: g, named: s.names(g.Name)}
	}
	exact := s.exactAmong(append(inSource, inMargay...))
	maps.DeleteFunc(byName, func(name string, _ candidate) bool { return !exact.has(name) })
	return slices.SortedFunc(maps.Values(byName), func(a, b candidate) int { return cmp.Compare(a.Name, b.Name) }), nil
}

// groupsOf returns the selected groups that concern the topics, in order of name.
func (im *Importer) groupsOf(ctx context.Context, s Selection, topics []string) (groups []group, _ error) {
	var found []*group
	err := im.retry(ctx, func() error {
		all, err := im.candidates(ctx, s)
		if err != nil {
			return err
		}
		found = make([]*group, len(all))
		return each(len(all), groupsAtOnce, func(i int) error {
			g, err := im.readGroup(ctx, all[i], topics)
			switch {
			case err == nil && g.concerns(topics):
				found[i] = &g
			case remote.HasCode(err, kerr.InvalidGroupID.Code): // no consumer can read its offsets in the source
				return nil
			case all[i].unlisted && remote.HasCode(err, kerr.GroupAuthorizationFailed.Code): // as if it were absent
				return nil
			}
			return err
		})
	})
	for _, g := range found {
		if g != nil {
			groups = append(groups, *g)
		}
	}
	return groups, err
}

// readGroup reads a group as far as is needed to tell whether it concerns the topics. It reads the members
// before the commits, so the commits of a group without members are final.
func (im *Importer) readGroup(ctx context.Context, c candidate, topics []string) (g group, err error) {
	g.name = c.Name
	if c.unlisted && !c.named { // the source is not asked about the groups of Margay's other topics
		copied, err := im.target.Commits(ctx, g.name)
		if err != nil && !Refused(err) {
			return g, err
		}
		if !slices.ContainsFunc(topics, copied.HasTopic) {
			return g, nil
		}
	}
	if g.sourceMembers, err = im.source.Members(ctx, g.name); err != nil {
		return g, err
	}
	if c.Hidden {
		g.sourceMembers = remote.Members{Count: 1, Opaque: true} // at least
	}
	if g.source, err = im.source.Commits(ctx, g.name); err != nil {
		return g, err
	}
	if !g.concerns(topics) && !c.unlisted { // an unlisted group may have moved, and then expired in the source
		return g, nil
	}
	if g.copyMembers, err = im.target.Members(ctx, g.name); err == nil {
		g.copy, err = im.target.Commits(ctx, g.name)
	}
	if remote.HasCode(err, kerr.InvalidGroupID.Code) {
		g.refused, err = true, nil
	}
	return g, err
}

// unignored selects the groups that may delay a cut-over.
func (im *Importer) unignored() Selection {
	return Selection{Patterns: everything.Patterns, Exclude: im.cfg.IgnoreGroups}
}
