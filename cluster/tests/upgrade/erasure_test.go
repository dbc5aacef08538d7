// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// The released broker b3 neither erases its journal nor compacts on request. Delete this test in the next release.
func TestCompactFailsWhileAReleasedBrokerRuns(t *testing.T) {
	needReleased(t)
	in := install(t, "cp1", "b1", "b2", "b3")
	c := cluster.Start(t, cluster.Config{Binary: in.launcher})
	awaitFormat(t, c.Control(), releasedDefault)
	step{command: "format raise 9 --yes"}.run(t, *released, c.ContextFile(), "")
	wantNewestFormat(t, siteOf(c), dataDirs(c)...)
	log := c.Create(control.PresetCache, control.LogSpec{Name: "profiles"})
	upgrade := func(name string) {
		in.use(name, process.Binary(t))
		c.Stop(name)
		c.Start(name)
		c.Await(log.Name, local.Online)
	}
	compact := func(patience time.Duration) error {
		_, err := c.Control().CompactAndWait(within(t), log.Tenant, log.Namespace, log.Name, patience)
		return err
	}
	for _, name := range []string{"cp1", "b1", "b2"} {
		upgrade(name)
	}
	for leader, want := range map[string]code.Code{"b1": code.Unavailable, "b3": code.Unsupported} {
		lead(t, c, leader, []control.LogDocument{log})
		if err := compact(5 * time.Second); !errors.Is(err, want) || !strings.Contains(err.Error(), "earlier release") {
			t.Errorf("with %s as the leader, the compaction returns %v", leader, err)
		}
	}
	upgrade("b3")
	must(t, compact(time.Minute))
	upgraded, err := c.Control().Logs(control.PresetCache).Get(within(t), log.Tenant, log.Namespace, log.Name)
	must(t, err)
	if upgraded.MaxCompactionLag != 0 {
		t.Errorf("the upgrade has given the cache a longest lag of %v", upgraded.MaxCompactionLag)
	}
}
