// SPDX-License-Identifier: Apache-2.0

package replay

import (
	"testing"

	"margay.dev/internal/brokerapi"
	"margay.dev/transfer/promote"
	"margay.dev/wire/control"
)

func TestLostWritesNeedAMajorityOfTheCopies(t *testing.T) {
	for _, c := range []struct {
		replicas, copies int
		nextOffset       uint64
		incomplete       bool
	}{
		{replicas: 3, copies: 1, incomplete: true},
		{replicas: 3, copies: 2},
		{replicas: 1, copies: 1},
		{replicas: 1, copies: 0}, // it may never have been written
		{replicas: 1, copies: 0, nextOffset: 5, incomplete: true},
	} {
		log := control.Log{Name: "s", Shards: 1, Replicas: c.replicas}
		j := job{source: &sourceLog{settings: &log, copies: map[uint32][]shardCopy{}}}
		if c.copies > 0 {
			j.source.copies[0] = make([]shardCopy, c.copies)
		}
		report := promote.Report{Shards: []promote.Shard{{Log: log.FullName(), NextOffset: c.nextOffset}}}
		j.planLost(&brokerapi.Snapshot{Logs: []control.Log{log}}, &report)
		if got := j.result.Problems; (len(got) > 0) != c.incomplete {
			t.Errorf("%+v: the problems are %q", c, got)
		}
	}
}
