// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"flag"
	"strings"
	"testing"
	"time"

	"margay.dev/cluster/process"
)

var (
	seed     = flag.Uint64("seed", 1, "the seed of each run")
	duration = flag.Duration("duration", 30*time.Second, "the length of each run")
)

func TestMain(m *testing.M) { process.Main(m) }

// With release 161514a as MARGAY_TEST_BINARY, each of these faults finds a violation.
func TestOneBadBrokerDeletesNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("takes three minutes")
	}
	for _, fault := range []string{"remove", "truncate", "rollback", clockJump, "recreate"} {
		t.Run(fault, func(t *testing.T) {
			r, err := Run(t.Context(), Config{
				Binary: process.Binary(t), Duration: *duration, Seed: *seed, Faults: []string{fault},
				OnFault: func(f Fault) { t.Log(f) },
			})
			if err != nil {
				t.Fatal(err)
			}
			if r.Verdict != Passed {
				t.Errorf("%s; see %s\n%s", r.Summary(), r.Dir, strings.Join(r.Violations[:min(len(r.Violations), 5)], "\n"))
			}
		})
	}
}
