// SPDX-License-Identifier: Apache-2.0

package control

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"strings"

	"margay.dev/wire"
	"margay.dev/wire/internal/namehash"
	"margay.dev/wire/token"
	"margay.dev/wire/topic"
)

// DefaultTenant and DefaultNamespace apply to names that omit those parts.
const (
	DefaultTenant    = "default"
	DefaultNamespace = "default"
)

// Names follow the same rule as in the wire protocol.
const (
	MaxName  = wire.MaxName
	NameRule = wire.NameRule
)

// ValidName reports whether s follows NameRule.
func ValidName(s string) bool { return wire.ValidName(s) }

// FullName returns a log's full name, "tenant/namespace/name".
func FullName(tenant, namespace, name string) string {
	return tenant + "/" + namespace + "/" + name
}

// SplitName parses a log's name. The short forms "name" and "namespace/name" take their missing
// parts from the arguments, or from the defaults if the arguments are empty. It also accepts
// the system logs, whose shards operators can move and promote; see [IsSystemLog].
func SplitName(address, tenant, namespace string) (t, n, name string, err error) {
	t, n = tenant, namespace
	if t == "" {
		t = DefaultTenant
	}
	if n == "" {
		n = DefaultNamespace
	}
	switch levels := strings.Split(address, "/"); len(levels) {
	case 1:
		name = levels[0]
	case 2:
		n, name = levels[0], levels[1]
	case 3:
		t, n, name = levels[0], levels[1], levels[2]
	default:
		return "", "", "", fmt.Errorf("name %.200q: want name, namespace/name or tenant/namespace/name", address)
	}
	for _, level := range []string{t, n, name} {
		if !ValidName(level) && !IsSystemLog(address) {
			return "", "", "", fmt.Errorf("name %.200q: %.100q is not %s", address, level, NameRule)
		}
	}
	return t, n, name, nil
}

const (
	// KafkaGroupsLog is the full name of the cache that holds the members and offsets of Kafka
	// consumer groups. The control plane creates it on first use. See [token.SystemTenant].
	KafkaGroupsLog = token.SystemTenant + "/_kafka/_groups"
	// KafkaGroupsShards is the number of its shards.
	KafkaGroupsShards = 8
	// SchemasLog is the full name of the cache that holds the schema registry's state, in one shard. The
	// first broker that serves the registry has it created.
	SchemasLog = token.SystemTenant + "/_schemas/_registry"
)

// IsSystemLog reports whether a full name is that of a log in which Margay keeps its own state.
func IsSystemLog(name string) bool { return name == KafkaGroupsLog || name == SchemasLog }

// System reports whether the log holds Margay's own state, and so belongs to no tenant.
func (l *Log) System() bool { return l.Tenant == token.SystemTenant }

// StoredName returns the name of the log that holds a Kafka topic. If the topic's name does not
// follow [NameRule], that is a simplified name with a hash, such as "schemas-d5c7fd93058838ea" for
// "_schemas". Any other text is returned unchanged. In a name with a namespace, only the last level
// is converted.
func StoredName(name string) string {
	scope, topic := cutScope(name)
	if ValidName(topic) || !ValidKafkaName(topic) || IsSystemLog(name) {
		return name
	}
	suffix := namehash.Suffix(topic)
	stem := cmp.Or(strings.TrimLeft(strings.ToLower(topic), "._-"), "topic")
	return scope + stem[:min(len(stem), MaxName-len(suffix))] + suffix
}

// MayBeStoredName reports whether a name has the form of those that [StoredName] converts to.
func MayBeStoredName(name string) bool { return namehash.HasSuffix(name) }

// RealName reverses [StoredName], given the log's kafka_name setting. If that is empty or belongs to
// another name, it returns the name unchanged.
func RealName(name, kafkaName string) string {
	if scope, stored := cutScope(name); kafkaName != "" && StoredName(kafkaName) == stored {
		return scope + kafkaName
	}
	return name
}

// cutScope splits a name after its last slash.
func cutScope(name string) (scope, base string) {
	i := strings.LastIndexByte(name, '/') + 1
	return name[:i], name[i:]
}

// RenamedLogs lists the logs whose Kafka topics have other names, if the token has a grant on them.
func (c *Client) RenamedLogs(ctx context.Context) iter.Seq2[LogSummary, error] {
	return allPages[LogSummary](ctx, c, "/v1/logs?renamed=true&limit=1000")
}

// CheckNewName returns an error if a new log's name is valid only for a Kafka topic, unless kafkaName
// repeats it. Otherwise a typing error such as "Orders" would create a second log.
func CheckNewName(name string, kafkaName *string) error {
	if _, topic := cutScope(name); StoredName(name) != name && (kafkaName == nil || *kafkaName != topic) {
		return fmt.Errorf("name %.200q: %.100q is not %s; a Kafka topic can have it if kafka_name repeats it", name, topic, NameRule)
	}
	return nil
}

// WarningHeader has the first of [KeyFilter.WildcardWarnings] in the response to a change of a group's
// settings, which has no body.
const WarningHeader = "Margay-Warning"

// The console has the same rules, in gateway/web/src/text/wildcards.ts.

// WildcardWarnings describes each part of a filter that seems to use a wildcard which is none there, such
// as * or >. Such a part is valid, because a key may contain any character. f may be nil.
func (f *KeyFilter) WildcardWarnings() (warnings []string) {
	if f == nil {
		return nil
	}
	check := func(kind string, parts []string, ordinary string) {
		for _, text := range parts {
			if c := falseWildcard(text, ordinary); c != "" {
				warnings = append(warnings, fmt.Sprintf("in the %s %q, %s is an ordinary character, not a wildcard; %s", kind, text, c, suggestSelector(text)))
			}
		}
	}
	check("key", f.Keys, ">#+")
	check("prefix", f.Prefixes, ">#+")
	check("pattern", f.Patterns, ">")
	return warnings
}

// CheckWildcards returns an error with advice if a pattern is invalid because it has a wildcard between
// dots, as in RabbitMQ's orders.#. It ignores other faults. f may be nil.
func (f *KeyFilter) CheckWildcards() error {
	if f == nil {
		return nil
	}
	for _, p := range f.Patterns {
		if err := topic.Validate(p); err != nil && strings.Contains(p, ".") && falseWildcard(p, "#+") != "" {
			return fmt.Errorf("the filter's %w; %s", err, suggestSelector(p))
		}
	}
	return nil
}

// falseWildcard returns a * anywhere in text, or else one of the ordinary characters that is a whole word,
// or else "". A character inside a word, as in #general or c++, is rarely meant as a wildcard.
func falseWildcard(text, ordinary string) string {
	if strings.Contains(text, "*") {
		return "*"
	}
	for word := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == '/' || r == '.' }) {
		if len(word) == 1 && strings.Contains(ordinary, word) {
			return word
		}
	}
	return ""
}

// suggestSelector suggests a part that selects what another system would select by text.
func suggestSelector(text string) string {
	pattern := strings.NewReplacer("**", "#", "*", "+", ">", "#").Replace(text)
	if topic.Validate(pattern) == nil {
		return fmt.Sprintf("did you mean the pattern %q?", pattern)
	}
	// Keys with dots have only one level, so no pattern can select among them.
	if prefix := strings.TrimRight(pattern, "+#"); prefix != "" && !strings.ContainsAny(prefix, "+#") {
		return fmt.Sprintf("did you mean the prefix %q?", prefix)
	}
	return "a pattern separates levels with /, where + matches one level and a final # the rest"
}
