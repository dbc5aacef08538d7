// SPDX-License-Identifier: Apache-2.0

package tier

import (
	"fmt"
	"strings"

	"margay.dev/wire/batch"
)

// DescriptionName returns the name of the object that describes a shard and its log. It is outside the
// shard's prefix, so no sweep lists it.
func DescriptionName(log batch.LogID, shard uint32) string {
	return fmt.Sprintf("%sshard-%d.json", LogPrefix(log), shard)
}

// ParseDescriptionName parses a result of [DescriptionName]. For any other name, ok is false.
func ParseDescriptionName(name string) (log batch.LogID, shard uint32, ok bool) {
	id, rest, _ := strings.Cut(name, "/")
	log, err := batch.ParseLogID(id)
	if err == nil {
		_, err = fmt.Sscanf(rest, "shard-%d.json", &shard)
	}
	return log, shard, err == nil && DescriptionName(log, shard) == name
}
