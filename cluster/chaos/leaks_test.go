// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/cluster/local"
)

func TestGrowthAfterTheWarmUpIsALeak(t *testing.T) {
	for name, c := range map[string]struct {
		perMinute []float64 // in units of the slack of all brokers
		want      string
	}{
		"steady":             {[]float64{5, 5, 5, 5, 5, 5}, "<nil>"},
		"grows":              {[]float64{5, 5, 5, 6, 7, 8}, "O2 leak: METRIC went from"},
		"grows in warm-up":   {[]float64{1, 2, 2, 9, 9, 9}, "<nil>"},
		"one spike":          {[]float64{5, 5, 5, 5, 5, 5, 5, 50}, "<nil>"},
		"within the slack":   {[]float64{1, 1, 1, 1.9}, "<nil>"},
		"within ten percent": {[]float64{50, 50, 50, 54}, "<nil>"},
		"not reported":       {[]float64{0, 0, 0, 0}, "do not report METRIC"},
		"too few rounds":     {[]float64{5, 5, 5}, "run for longer"},
	} {
		for _, varied := range resources() {
			const brokers = 4
			var samples []usage
			for minute, value := range c.perMinute {
				totals := map[string]float64{}
				for _, res := range resources() {
					totals[res.metric] = 100
				}
				totals[varied.metric] = value * varied.slack * brokers
				samples = append(samples, usage{seconds: float64(60 * minute), totals: totals})
			}
			got := fmt.Sprint(errors.Join(new(Report).judgeGrowth(samples, brokers)...))
			if want := strings.ReplaceAll(c.want, "METRIC", varied.metric); !strings.Contains(got, want) {
				t.Errorf("%s: got %s, want %s", name, got, want)
			}
		}
	}
}

func TestLeakCheckRestartsNoBroker(t *testing.T) {
	var drawn []string
	for r := range schedule(&Config{Leaks: true, Store: local.Postgres, KafkaDev: true, Workload: Mixed}) {
		for _, k := range slices.Concat(r.outage, r.kinds) {
			drawn = append(drawn, k.name)
		}
		if len(drawn) > 1000 {
			break
		}
	}
	slices.Sort(drawn)
	const want = "clock controlplane disk-full disk-slow disk-stall freeze link move packet-loss partition postgres"
	if got := strings.Join(slices.Compact(drawn), " "); got != want {
		t.Errorf("the faults are %s, want %s", got, want)
	}
}

func TestLeakCheckRefusesRunsThatItCannotJudge(t *testing.T) {
	for want, cfg := range map[string]Config{
		"at least 4 minutes": {Duration: time.Minute},
		"with a program":     {Duration: time.Hour, Program: []string{"true"}},
		"the fault kill":     {Duration: time.Hour, Faults: []string{"freeze", "kill"}},
	} {
		cfg.Binary, cfg.Leaks = "margay", true
		if err := cfg.Resolve(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
