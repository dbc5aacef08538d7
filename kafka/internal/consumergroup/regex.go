// SPDX-License-Identifier: Apache-2.0

package consumergroup

import (
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
)

// MaxRegex limits the bytes of a regular expression, and its size once repetitions are written out.
// A short expression with large counts could otherwise take a hundred megabytes, and minutes to match.
const MaxRegex = 4 << 10

// View identifies the topics that a client may read. Equal views have the same topics.
type View struct {
	Catalog uint64 // its version
	Grants  string
}

// Readable lists the topics that the sender of a heartbeat may read. A regular expression matches
// only those: a member could not fetch any other, and must not learn of it.
type Readable interface {
	View() View
	Topics() []string
}

// compile returns an expression that matches whole names, as in Kafka.
func compile(regex string) (*regexp.Regexp, error) {
	if len(regex) > MaxRegex {
		return nil, fmt.Errorf("it exceeds %d bytes", MaxRegex)
	}
	parsed, err := syntax.Parse(regex, syntax.Perl) // alone, so that it cannot close the group around it
	if err != nil {
		return nil, err
	}
	if expandedSize(parsed) > MaxRegex {
		return nil, fmt.Errorf("its repetitions expand to more than %d steps", MaxRegex)
	}
	return regexp.Compile("^(?:" + regex + ")$")
}

// expandedSize estimates the instructions that an expression compiles to. It cannot overflow, because
// the parser limits the product of nested counts.
func expandedSize(re *syntax.Regexp) int {
	if re.Op == syntax.OpLiteral {
		return len(re.Rune)
	}
	size := 1
	for _, sub := range re.Sub {
		size += expandedSize(sub)
	}
	if re.Op == syntax.OpRepeat {
		size *= max(re.Min, re.Max, 1)
	}
	return size
}

// match returns the sorted topics that match a regular expression.
func match(regex string, readable Readable) (topics []string) {
	compiled, err := compile(regex)
	if err != nil { // [Heartbeat.Validate] has accepted every expression that a member has
		return nil
	}
	for _, topic := range readable.Topics() {
		if compiled.MatchString(topic) {
			topics = append(topics, topic)
		}
	}
	slices.Sort(topics)
	return topics
}

// namedFirst returns the part of a member's first assignment that it subscribes to by name, or all of
// it if there is none. Kafka matches expressions in the background, and some programs expect the
// resulting order. The rest follows with the heartbeat that confirms this part.
func (m *Member) namedFirst(partitions []Partition) []Partition {
	named := slices.DeleteFunc(slices.Clone(partitions), func(p Partition) bool {
		_, matched := slices.BinarySearch(m.Matched, p.Topic)
		return matched
	})
	if len(named) == 0 {
		return partitions
	}
	return named
}

// shareMatches gives m's matches to the members with the same expression and grants. The first of
// them to see a new topic would otherwise get all its partitions, only to release most of them.
func (g *Group) shareMatches(m *member, matches []string) {
	for _, other := range g.members {
		if other.Regex != m.Regex || other.matchedIn.Grants != m.matchedIn.Grants || other.matchedIn.Catalog >= m.matchedIn.Catalog {
			continue
		}
		next := other.Member
		next.Matched = without(matches, next.Names)
		if !slices.Equal(next.Matched, other.Matched) {
			if !g.fits(other, next) {
				continue // its own heartbeat gets the error
			}
			g.update(other, next)
		}
		other.matchedIn = m.matchedIn
	}
}
