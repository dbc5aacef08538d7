// SPDX-License-Identifier: Apache-2.0

package control

import (
	"crypto/sha256"
	"encoding/binary"
	"strings"
)

// KafkaBrokerID returns the id by which Kafka clients know a broker: 30 bits of a hash of its name.
func KafkaBrokerID(name string) int32 {
	sum := sha256.Sum256([]byte(name))
	return int32(binary.BigEndian.Uint32(sum[:]) >> 2)
}

// KafkaNameRule is Kafka's rule for the names of topics.
const KafkaNameRule = `[A-Za-z0-9._-]{1,249}, other than "." and ".."`

// ValidKafkaName reports whether s follows [KafkaNameRule].
func ValidKafkaName(s string) bool {
	return s != "" && s != "." && s != ".." && len(s) <= 249 && !strings.ContainsFunc(s, func(c rune) bool {
		return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '.' && c != '_' && c != '-'
	})
}
