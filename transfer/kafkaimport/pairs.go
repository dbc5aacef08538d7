// SPDX-License-Identifier: Apache-2.0

package kafkaimport

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"margay.dev/kafka/importapi"
	"margay.dev/transfer/kafkaimport/remote"
	"margay.dev/transfer/kafkaimport/rules"
)

// Selection chooses topics or groups by name. In a pattern, * stands for any text and ? for one character.
type Selection struct{ Patterns, Exclude []string }

var everything = Selection{Patterns: []string{"*"}}

func matches(pattern, name string) bool {
	// path.Match treats slashes apart, and the name of a group may have them.
	ok, _ := path.Match(strings.ReplaceAll(pattern, "/", "\x00"), strings.ReplaceAll(name, "/", "\x00"))
	return ok || pattern == name
}

func matchesAny(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return matches(pattern, name) })
}

func (s Selection) has(name string) bool {
	return matchesAny(s.Patterns, name) && !matchesAny(s.Exclude, name)
}

// exactAmong returns a selection in which a pattern that is a group's name matches only that group.
// The pattern "*" keeps its meaning, because a cut-over uses it to check all groups.
func (s Selection) exactAmong(groups []remote.Listed) Selection {
	escape := strings.NewReplacer(`\`, `\\`, "[", `\[`, "*", `\*`, "?", `\?`)
	exact := func(patterns []string) []string {
		patterns = slices.Clone(patterns)
		for i, pattern := range patterns {
			isName := slices.ContainsFunc(groups, func(g remote.Listed) bool { return g.Name == pattern })
			if isName && pattern != "*" {
				patterns[i] = escape.Replace(pattern)
			}
		}
		return patterns
	}
	return Selection{Patterns: exact(s.Patterns), Exclude: exact(s.Exclude)}
}

// names reports whether a name is given in full.
func (s Selection) names(name string) bool { return slices.Contains(s.Patterns, name) }

// require fails if a pattern matches none of the names. what completes "no ... matches".
func (s Selection) require(names []string, what, remedy string) error {
	for _, pattern := range s.Patterns {
		if !slices.ContainsFunc(names, func(name string) bool { return matches(pattern, name) }) {
			return &StopError{Cause: fmt.Sprintf("no %s matches %q", what, pattern), Remedy: remedy, Absent: true}
		}
	}
	return nil
}

// pair is the topic of one name on both sides.
type pair struct {
	name          string
	source, copy  *remote.Topic // nil if that side lacks the topic
	identity      string        // the margay.import.source that a new copy would get
	importedFrom  string        // the copy's margay.import.source; empty if it has none
	finishedFrom  string        // the source in the record of the topic's cut-over; empty if it has none
	finishedAt    int64         // the sum of the ends in that record
	compacted     bool          // on either side
	copyCompacted bool
	harmlessGaps  rules.HarmlessGaps
	err           error // why the other fields are incomplete
}

const cleanupPolicy = rules.CleanupPolicy

func (p pair) origin() rules.Origin { return rules.OriginOf(p.importedFrom, p.identity) }

// importing reports whether Margay has a copy from this source.
func (p pair) importing() bool { return isFrom(p.importedFrom, p.identity) }

// hasCutOver reports whether Margay has the record of the topic's cut-over from this source.
func (p pair) hasCutOver() bool { return isFrom(p.finishedFrom, p.identity) }

// isFrom reports whether a value like that of margay.import.source names the cluster of a topic's identity.
func isFrom(stored, identity string) bool {
	origin := rules.OriginOf(stored, identity)
	return origin == rules.SameTopic || origin == rules.Recreated
}

// check returns why a copy cannot follow its source.
func (p pair) check() error {
	switch {
	case p.err != nil:
		return p.err
	case p.origin() == rules.OtherCluster:
		return stopf("check --from, or leave the topic out", "the topic is being imported from another cluster, as %s", p.importedFrom)
	case p.origin() == rules.NotImported:
		return stopf("if the topic in Margay is not the one that you want, delete it first", "the topic is not being imported: its import has finished, or it has had none")
	case p.source == nil:
		return stopf("Margay keeps its copy, and `kafka-import finish --force` opens that to producers", "the source does not have the topic, or hides it from this login")
	case p.origin() == rules.Recreated:
		return diverged("the source has deleted the topic and created it again")
	case p.copyCompacted && p.source.Partitions() > p.copy.Partitions():
		return diverged("the source has added partitions, and a compacted topic cannot grow")
	}
	return nil
}

// comparable reports whether the source's ends can be compared with those of the copy, or of its cut-over.
func (p pair) comparable() bool { return p.source != nil && (p.hasCutOver() || p.check() == nil) }

func (p pair) partition(i int) remote.Partition {
	return remote.Partition{Topic: p.name, Index: int32(i)}
}

// listPairs returns the selected topics of the source, and the selected copies, in order of name.
func (im *Importer) listPairs(ctx context.Context, s Selection) ([]pair, error) {
	source, err := im.source.Catalog(ctx)
	if err != nil {
		return nil, err
	}
	target, err := im.target.Catalog(ctx)
	if err != nil {
		return nil, err
	}
	if source.ClusterID == target.ClusterID {
		return nil, stopf("give the address of Margay's Kafka listener with --to", "the source and the target are the same cluster, %s", source.ClusterID)
	}
	// Vendors mark their own topics only by two underscores. Such a topic must be named to get a copy.
	inSource := slices.DeleteFunc(selected(source, s), func(name string) bool {
		return strings.HasPrefix(name, "__") && !s.names(name) && target.Topics[name] == nil
	})
	inTarget := selected(target, s)
	sourceConfigs, err := im.source.Configs(ctx, inSource, cleanupPolicy)
	if err != nil {
		return nil, err
	}
	targetConfigs, err := im.target.Configs(ctx, inTarget, cleanupPolicy, importapi.SourceConfig, importapi.StartingConfig,
		importapi.FinishedSourceConfig, importapi.FinishedOffsetsConfig)
	if err != nil {
		return nil, err
	}
	var pairs []pair
	for _, name := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(inSource, inTarget)))) {
		there, here := sourceConfigs[name], targetConfigs[name]
		p := pair{
			name: name, source: source.Topics[name], copy: target.Topics[name], err: cmp.Or(there.Err, here.Err),
			identity: importapi.Source(source.ClusterID, [16]byte{}), importedFrom: here.Configs[importapi.SourceConfig],
			compacted:     strings.Contains(there.Configs[cleanupPolicy]+here.Configs[cleanupPolicy], "compact"),
			copyCompacted: strings.Contains(here.Configs[cleanupPolicy], "compact"),
			harmlessGaps:  rules.HarmlessGaps{Starting: here.Configs[importapi.StartingConfig] == "true", KeepsKeys: there.Configs[cleanupPolicy] == "compact"},
		}
		if sum, err := strconv.ParseInt(here.Configs[importapi.FinishedOffsetsConfig], 10, 64); err == nil {
			p.finishedFrom, p.finishedAt = here.Configs[importapi.FinishedSourceConfig], sum
		}
		if p.source != nil {
			p.identity, p.err = importapi.Source(source.ClusterID, p.source.ID), cmp.Or(p.err, p.source.Err)
		}
		if p.copy != nil {
			p.err = cmp.Or(p.err, p.copy.Err)
		}
		if p.source != nil || p.importing() || p.hasCutOver() {
			pairs = append(pairs, p)
		}
	}
	return pairs, nil
}

// selected omits the cluster's own topics.
func selected(c remote.Catalog, s Selection) []string {
	return slices.DeleteFunc(slices.Collect(maps.Keys(c.Topics)), func(name string) bool { return !s.has(name) || c.Topics[name].Internal })
}

// listPairsFully is [Importer.listPairs] for a step that must not mistake an unknown topic for an absent one.
func (im *Importer) listPairsFully(ctx context.Context, s Selection) (pairs []pair, err error) {
	err = im.retry(ctx, func() error {
		pairs, err = im.listPairs(ctx, s)
		for _, p := range pairs {
			// A login may see topics whose configs it may not read. It cannot have imported those.
			if p.copy != nil || !remote.HasCode(p.err, kerr.TopicAuthorizationFailed.Code) {
				err = cmp.Or(err, p.err)
			}
		}
		return err
	})
	return pairs, err
}

// copies returns the selected topics that are being imported from the source, or have the record of a cut-over
// from it. No patterns select all.
func (im *Importer) copies(ctx context.Context, s Selection) ([]pair, error) {
	named := s
	if len(s.Patterns) == 0 {
		s.Patterns = everything.Patterns
	}
	pairs, err := im.listPairsFully(ctx, s)
	if err != nil {
		return nil, err
	}
	for _, p := range pairs {
		if s.names(p.name) && p.copy != nil && !p.importing() && !p.hasCutOver() {
			return nil, fmt.Errorf("%s: %w", p.name, p.check())
		}
	}
	pairs = slices.DeleteFunc(pairs, func(p pair) bool { return !p.importing() && !p.hasCutOver() })
	return pairs, named.require(namesOf(pairs), "topic that is being imported", "start its import with `margay kafka-import run`")
}

func namesOf(pairs []pair) []string {
	names := make([]string, len(pairs))
	for i, p := range pairs {
		names[i] = p.name
	}
	return names
}

// requireInSource fails if a pattern matches no topic, which is most likely a mistake.
func requireInSource(s Selection, pairs []pair) error {
	return s.require(namesOf(pairs), "topic of the source", "check the name, and that the source's login may describe the topic")
}
