// SPDX-License-Identifier: Apache-2.0

package control

import "strings"

// KafkaNameRule is Kafka's rule for the names of topics.
const KafkaNameRule = `[A-Za-z0-9._-]{1,249}, other than "." and ".."`

// ValidKafkaName reports whether s follows [KafkaNameRule].
func ValidKafkaName(s string) bool {
	return s != "" && s != "." && s != ".." && len(s) <= 249 && !strings.ContainsFunc(s, func(c rune) bool {
		return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '.' && c != '_' && c != '-'
	})
}
