// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"strconv"
	"strings"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage/keyindex"
	"margay.dev/wire"
	"margay.dev/wire/control"
)

// maxReservedKeys bounds each scan of reserved keys. A client with write may put any number of them, and a
// scan blocks the shard's writer.
const maxReservedKeys = 2000

// processorSilence is how long a processor counts as running after it has written its cursor. It never holds
// the cursor, and an idle one writes it every 5 s.
const processorSilence = 15 * time.Second

// hasRunningProcessor reports whether a processor has written the cursor shortly before now (us).
func hasRunningProcessor(x shard.Cursor, now int64) bool {
	return strings.HasPrefix(x.Name, control.ProcessorCursorPrefix) && now-x.Updated < processorSilence.Microseconds()
}

// Processor returns what the names of the shard's reserved keys show, or nil if it has none. It reads no
// value, and does not wait for the shard's loop.
func (s *Shard) Processor() *brokerapi.ProcessorUsage {
	v := s.View()
	if !s.cfg.KeepNewest || v.Keys == nil {
		return nil
	}
	now := s.Now()
	var p brokerapi.ProcessorUsage
	scanReserved(&v, now, wire.ProcessorPrefix, func(rest string) bool {
		if name, _, found := strings.Cut(rest, "/"); found && control.ValidName(name) {
			p.Name = name
		}
		return p.Name == ""
	})
	if p.Name == "" {
		return nil
	}
	own := wire.ProcessorPrefix + p.Name
	scanReserved(&v, now, own+"/member/", func(string) bool {
		p.Members++
		return true
	})
	scanReserved(&v, now, own+"/blocked/", func(rest string) bool {
		if n, err := strconv.ParseUint(rest, 10, 32); err == nil {
			p.Blocked = append(p.Blocked, uint32(n))
		}
		return true
	})
	return &p
}

// scanReserved calls f with the rest of each key that has the prefix and has not expired at now (us), until f
// returns false.
func scanReserved(v *shard.View, now int64, prefix string, f func(rest string) bool) {
	seen := 0
	v.Keys.Ascend(prefix, "", false, func(key string, e keyindex.Entry) bool {
		seen++
		if v.Holds(e, now) && !f(key[len(prefix):]) {
			return false
		}
		return seen < maxReservedKeys
	})
}
