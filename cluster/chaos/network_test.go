// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"errors"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"margay.dev/cluster/internal/lateproxy"
)

func TestRunWithoutLinksNamesTheFaultsThatItLeavesOut(t *testing.T) {
	cfg := Config{Binary: "margay", Duration: time.Minute, Settings: []string{"advertise=localhost"}}
	if err := cfg.Resolve(); err != nil {
		t.Fatal(err)
	}
	omitted := strings.Join(cfg.omissions(), "\n")
	for _, k := range networkKinds() {
		if cfg.has(k.name) == k.links || strings.Contains(omitted, k.name) != k.links {
			t.Errorf("has(%s) is %v, and the run leaves out %q", k.name, cfg.has(k.name), omitted)
		}
	}
	cfg.Faults = []string{"kill", "wan"}
	if cfg.Resolve() == nil {
		t.Error("a fault that was asked for is left out")
	}
}

func TestOnlyRecognizableRequestsArriveTwice(t *testing.T) {
	for header, repeats := range map[[2]string]bool{
		{"Accept", "*/*"}: false, {"If-None-Match", "*"}: false, {"If-Match", "*"}: false,
		{"If-Match", `"7"`}: true, {"Idempotency-Key", "k"}: true,
	} {
		var p proxies
		r := httptest.NewRequest(http.MethodPut, "/key", nil)
		r.Header.Set(header[0], header[1])
		if fate, _ := p.decide(r); fate != lateproxy.Pass {
			t.Errorf("fate %v before the fault", fate)
		}
		p.disturb(rand.New(rand.NewPCG(1, 0)))
		for range 100 {
			p.decide(r)
		}
		if got := p.finish(); got.Late == 0 || got.Unanswered == 0 || (got.Twice > 0) != repeats {
			t.Errorf("%v: %+v", header, got)
		}
	}
}

func TestSlowMotionExcusesTheMachineAndNotTheProtocol(t *testing.T) {
	for name, c := range map[string]struct {
		machine, share float64 // the limits of the rate: in bits per second, and relative to the link
		passes         bool
	}{"sound": {1e9, 0.9, true}, "slow machine": {1.1e6, 0.9, true}, "wasteful protocol": {1e9, 0.4, false}} {
		err := inSlowMotion(func(slowdown int) error {
			if link := float64(thin(slowdown).Rate); min(c.machine, c.share*link) < minShare*link {
				return errors.New("too slow")
			}
			return nil
		})
		if (err == nil) != c.passes {
			t.Errorf("%s: %v", name, err)
		}
	}
}
