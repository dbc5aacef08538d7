// SPDX-License-Identifier: Apache-2.0

package group

import (
	"slices"
	"strings"

	"margay.dev/wire/control"
)

// Reach lists the topics of a namespace on which a key has some action. Each entry is the last level of a
// grant's resource: a log's name, a prefix such as "shop-*", or "*". It is never modified in place.
type Reach []string

// Covers reports whether r has a topic. As in a grant, a prefix matches the topic's real name.
func (r Reach) Covers(topic string) bool {
	stored := control.StoredName(topic)
	return slices.ContainsFunc(r, func(pattern string) bool {
		prefix, isPrefix := strings.CutSuffix(pattern, "*")
		return pattern == stored || (isPrefix && strings.HasPrefix(topic, prefix))
	})
}
