// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"margay.dev/cluster/chaos"
)

// oneFault is a run that is too short for a second round.
const oneFault = "cluster chaos --store embedded --minutes 0.001 --seed 1 -o json "

func TestChaosPassesThroughAPartition(t *testing.T) {
	t.Parallel()
	h := newHome(t)
	r := objects[chaos.Report](t, h.ok(strings.Fields(oneFault+"--faults partition")...))[0]
	if r.Verdict != chaos.Passed || len(r.Faults) != 1 || len(r.Workloads) != 5 || r.Workloads[2].Succeeded == 0 {
		t.Errorf("report %+v", r)
	}
	path := filepath.Join(h.dir, "chaos-1.html")
	page, err := os.ReadFile(path)
	if !strings.Contains(string(page), "chaos --workload mixed --minutes 0.001 --seed 1 --store embedded --faults partition") {
		t.Errorf("the page lacks the command: %v\n%s", err, page)
	}
	os.Remove(path)
	untouched(t, h)
}

func TestChaosPassesThroughEveryFault(t *testing.T) {
	if testing.Short() {
		t.Skip("takes three minutes")
	}
	t.Parallel()
	h := newHome(t)
	h.env = append(h.env, "TMPDIR="+os.TempDir()) // under root, Postgres runs as a user who cannot enter the home
	t.Log(h.ok("cluster", "chaos", "--seed", "1", "--minutes", "3"))
}

func TestChaosReportsAFaultyProgram(t *testing.T) {
	const lie = `"$0" stream create s --timeout 1m && printf '%s\n' >>"$CHAOS_HISTORY" \
		'{"type":"invoke","id":1,"op":"publish","log":"s","value":"v"}' '{"type":"ok","id":1}'; exit 3`
	h := newHome(t)
	for _, c := range []struct {
		script string
		code   int
		want   []string
	}{
		{lie, 1, []string{"S2 lost", "exit status 3"}},
		{`echo hello >"$CHAOS_HISTORY"; sleep 3600`, 4, []string{"history line 1"}},
	} {
		got := h.run("", append(strings.Fields(oneFault+"--faults clock -- sh -c"), c.script, h.command().Path)...)
		for _, want := range c.want {
			if got.code != c.code || !strings.Contains(got.out+got.err, want) {
				t.Errorf("got %+v, want exit %d and %q", got, c.code, want)
			}
		}
	}
}

func TestChaosJudgesAProgramWithoutAHistoryByItsCheck(t *testing.T) {
	t.Parallel()
	h := newHome(t)
	margay := h.command().Path
	args := append(strings.Fields(oneFault+"--faults clock --junit r.xml --check"), margay+" stream list -o raw; exit 7")
	got := h.run("", append(args, "--", "sh", "-c", `"$0" stream create unrecorded --timeout 1m && exec sleep 3600`, margay)...)
	r := objects[chaos.Report](t, got.out)[0]
	if got.code != 1 || len(r.Faults) != 1 || len(r.Violations) != 1 || !strings.Contains(r.Violations[0], "exit status 7; its output ends with:\nunrecorded") {
		t.Errorf("got %+v", got)
	}
	if text, err := os.ReadFile(h.path("r.xml")); !strings.Contains(string(text), `failures="1"`) {
		t.Errorf("JUnit: %v\n%s", err, text)
	}
}

func TestChaosRefusesBadInput(t *testing.T) {
	h := newHome(t)
	for _, args := range []string{
		"--workload topic", "--minutes 0", "--minutes NaN", "--minutes 121", "--faults flood", "--faults postgres",
		"--store etcd", "--dir .", "--report missing/r.html", "sh", "-- ./missing", "--check true", "--junit missing/r.xml",
	} {
		if got := h.run("", strings.Fields(oneFault+args)...); got.code != 2 {
			t.Errorf("%s: got %+v, want exit 2", args, got)
		}
	}
	untouched(t, h)
}
