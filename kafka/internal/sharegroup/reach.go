// SPDX-License-Identifier: Apache-2.0

package sharegroup

import (
	"maps"
	"slices"
	"strings"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/wire/control"
)

// Grants name no groups, and a config also applies to the topics that its group gets later. A key for one topic
// could thus make another application skip its backlog, or dead-letter it. Each config that has an effect
// therefore keeps the [group.Reach] of the key that has set it:
//
//   - The group refuses a topic outside that reach. Ignoring the config instead would let any key undo one.
//   - Changing or deleting the config needs that reach.
//   - Setting the same value again needs none, and adds the key's reach.

func effectiveConfigs() []string { return []string{offsetReset, deliveryLimit, lockDuration} }

// beyond returns the patterns of r that may match a topic outside limit.
func beyond(r, limit group.Reach) group.Reach {
	return slices.DeleteFunc(slices.Clone(r), func(inner string) bool {
		return slices.ContainsFunc(limit, func(outer string) bool {
			prefix, isPrefix := strings.CutSuffix(outer, "*")
			// A name with a hash may stand for a topic whose real name lacks the prefix.
			return outer == inner || outer == "*" || (isPrefix && strings.HasPrefix(inner, prefix) && !control.MayBeStoredName(inner))
		})
	})
}

// CheckTopic refuses a topic to which the group's configs must not apply.
func CheckTopic(s *group.Share, topic string) *errcode.Error {
	for _, name := range effectiveConfigs() {
		if _, isSet := s.Configs[name]; isSet && !s.Reach[name].Covers(topic) {
			return errcode.New(errcode.GroupAuthorizationFailed,
				"the share group's config %s was set by an API key without a grant on %s: check its value and set it again, or use another group", name, topic)
		}
	}
	return nil
}

// Apply returns a group's configs and their reach after the edit, unless its key may not make it.
func (e *Edit) Apply(s *group.Share) (next group.Share, _ *errcode.Error) {
	next = group.Share{Configs: map[string]string{}, Reach: map[string]group.Reach{}}
	if !e.Replace {
		maps.Copy(next.Configs, s.Configs)
	}
	for _, name := range e.Delete {
		delete(next.Configs, name)
	}
	maps.Copy(next.Configs, e.Set)
	for _, name := range effectiveConfigs() {
		others := beyond(s.Reach[name], e.Reach)
		value, remains := next.Configs[name]
		_, isSet := e.Set[name]
		switch {
		case len(others) > 0 && value != s.Configs[name]:
			return next, errcode.New(errcode.GroupAuthorizationFailed,
				"the share group's config %s was set by an API key with grants on other topics: changing or deleting it needs those too", name)
		case isSet:
			next.Reach[name] = slices.Concat(e.Reach, others)
		case remains:
			next.Reach[name] = s.Reach[name]
		}
	}
	return next, nil
}

// CheckDeletion refuses to delete a group with a config that the key could not delete.
func CheckDeletion(s *group.Share, r group.Reach) *errcode.Error {
	_, refusal := (&Edit{Replace: true, Reach: r}).Apply(s)
	return refusal
}
