// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"cmp"
	"flag"
	"strings"
	"testing"
	"time"

	"margay.dev/cluster/internal/relay"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
)

var (
	seed     = flag.Uint64("seed", 1, "the seed of each run")
	duration = flag.Duration("duration", 30*time.Second, "the length of each run")
)

func TestMain(m *testing.M) { process.Main(m) }

func TestOneBadBrokerDeletesNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("takes three minutes")
	}
	for _, fault := range []string{"remove", "truncate", "rollback", clockJump, "recreate"} {
		t.Run(fault, func(t *testing.T) {
			mustPass(t, Config{Faults: []string{fault}})
		})
	}
}

func TestKafkaClientsGetNoWrongResult(t *testing.T) {
	if testing.Short() {
		t.Skip("takes a minute")
	}
	mustPass(t, Config{KafkaDev: true, Workload: "stream", Faults: []string{"kafka-recreate", "kafka-outage", "freeze"}})
}

func TestSecondSiteFollowsThroughFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("takes a minute")
	}
	mustPass(t, Config{SecondSite: true, Tiered: true, KafkaDev: true, Faults: []string{"site-kill", "kill", "move"}})
}

func TestJoinedNodesSurviveFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("takes a minute")
	}
	mustPass(t, Config{Store: local.Joined, Faults: []string{"kill", "kill-all", "freeze", "partition", "wipe"}})
}

func TestCatalogOfJoinedNodesSurvivesFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("takes four minutes")
	}
	for _, k := range joinedKinds() {
		t.Run(k.name, func(t *testing.T) {
			mustPass(t, Config{Store: local.Joined, Faults: []string{k.name}})
		})
	}
}

func TestTieredStreamsSurviveFaultsOfTheStore(t *testing.T) {
	if testing.Short() {
		t.Skip("takes a minute")
	}
	mustPass(t, Config{Tiered: true, Workload: "stream", Faults: []string{"store-hang", "store-fail", "store-throttle", "store-drop", "store-lose", "kill", "wipe"}})
}

func TestClusterSurvivesFaultsOfTheNetwork(t *testing.T) {
	if testing.Short() {
		t.Skip("takes three minutes")
	}
	if _, err := relay.New(); err != nil {
		t.Skip(err)
	}
	for _, k := range networkKinds() {
		t.Run(k.name, func(t *testing.T) {
			mustPass(t, Config{Faults: []string{k.name}, Duration: *duration / 6})
		})
	}
}

func TestBrokersLeakNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("takes five minutes")
	}
	if process.RaceDetector() {
		t.Skip("the race detector's own memory grows")
	}
	mustPass(t, Config{Leaks: true, Duration: max(5*time.Minute, *duration)})
}

func mustPass(t *testing.T, cfg Config) {
	t.Helper()
	cfg.Binary, cfg.Duration, cfg.Seed = process.Binary(t), cmp.Or(cfg.Duration, *duration), *seed
	cfg.OnFault = func(f Fault) { t.Log(f) }
	r, err := Run(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if r.Verdict != Passed {
		t.Errorf("%s; see %s\n%s", r.Summary(), r.Dir, strings.Join(r.Violations[:min(len(r.Violations), 5)], "\n"))
	}
}
