// SPDX-License-Identifier: Apache-2.0

// Package sharegroup holds the rules of Kafka's share groups, without goroutines, clocks or I/O. A share
// group consumes each of its topics through one queue group, which holds all state of the messages. The
// share group itself has only members, configs and a list of topics.
package sharegroup

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"strings"

	"margay.dev/wire"
)

// QueueGroup returns the name of a share group's queue groups. If the id does not follow [wire.NameRule], that
// is a simplified name with a hash. The names of existing groups depend on this function.
func QueueGroup(id string) string {
	if wire.ValidName(id) {
		return id
	}
	sum := sha256.Sum256([]byte(id))
	suffix := fmt.Sprintf("-%x", sum[:8])
	stem := cmp.Or(strings.TrimLeft(strings.Map(simplify, id), "._-"), "group")
	return stem[:min(len(stem), wire.MaxName-len(suffix))] + suffix
}

// sessionPrefix marks a share session among the consumers of a queue group. All brokers must agree on it.
const sessionPrefix = "kafka "

// SessionName returns the name of a member's session in the listings of its queue groups.
func SessionName(memberID, clientID string) string {
	name := sessionPrefix + memberID + " " + clientID
	return strings.ToValidUTF8(name[:min(len(name), wire.MaxName)], "")
}

// IsSession reports whether a consumer has a [SessionName].
func IsSession(consumer string) bool { return strings.HasPrefix(consumer, sessionPrefix) }

// simplify maps a character to one that names allow. Unicode's case tables change, so it folds only ASCII.
func simplify(c rune) rune {
	switch {
	case c >= 'A' && c <= 'Z':
		return c - 'A' + 'a'
	case c >= 'a' && c <= 'z', c >= '0' && c <= '9', c == '.', c == '_':
		return c
	}
	return '-'
}
