// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"testing"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

func TestCatalogRecordsTheGenerationOfAnOnlyCopy(t *testing.T) {
	t.Parallel()
	l := newLab(t, "")
	cfg := l.config("b1")
	b := l.start(cfg)
	saved := func(logs int) func() bool {
		return func() bool {
			s, _ := Saved(cfg.Dir)
			return len(s.Logs) == logs
		}
	}
	l.create("first", 1, 1)
	l.await("the log to be saved", saved(1))
	a := b.snapshot().Assignments[0]
	if a.Single.Copy.Disk != cfg.Node.Incarnation.Disk {
		t.Fatalf("the first assignment is %+v", a)
	}

	a.Generation = 7
	b.with(func() { b.beat.Assignments = []brokerapi.Assignment{a} })
	l.awaitShard("first", control.ShardOnline, a.Generation)
	l.await("the catalog to record it", func() bool { return b.snapshot().Assignments[0] == a })
}

func TestNewLogIsSavedWithoutDelay(t *testing.T) {
	c := newCatalog()
	var change brokerapi.Change
	change.Logs = []control.Log{{Name: "new"}}
	c.apply(c.position(), brokerapi.Changes{Head: brokerapi.Head{Version: 1}, Change: &change})
	if len(c.urgent) == 0 {
		t.Error("the save would wait")
	}
}
