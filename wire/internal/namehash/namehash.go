// SPDX-License-Identifier: Apache-2.0

// Package namehash defines the suffix of a log whose name stands for that of a Kafka topic.
package namehash

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

const digits = 16

// Suffix returns "-" and the hash of a topic's name. The names of existing logs depend on it.
func Suffix(topic string) string {
	sum := sha256.Sum256([]byte(topic))
	return "-" + hex.EncodeToString(sum[:digits/2])
}

// HasSuffix reports whether a name ends like a [Suffix]. It does not allocate.
func HasSuffix(name string) bool {
	dash := len(name) - digits - 1
	return dash > 0 && name[dash] == '-' && strings.TrimLeft(name[dash+1:], "0123456789abcdef") == ""
}
