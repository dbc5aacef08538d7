// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"
)

func TestManifestHasSchedules(t *testing.T) {
	t.Parallel()
	h := newHome(t)
	h.serve()
	const manifest = `
tenants:
  - name: acme
    namespaces:
      - name: prod
        queues:
          - name: reports
            schedules:
              - {name: nightly, cron: 0 3 * * *, zone: UTC, value: daily, headers: [{key: a, value: /w==, encoding: base64}]}
              - {name: sweep, every: 1h, ttl: 5m}
`
	apply := func(manifest string, code int, want string) {
		t.Helper()
		if got := h.run(manifest, "apply", "-f", "-"); got.code != code || !strings.Contains(got.out+got.err, want) {
			t.Fatalf("got %+v, want %q", got, want)
		}
	}
	apply(strings.Replace(manifest, "3 * *", "3 30 2", 1), 2, "never comes")
	apply(strings.Replace(manifest, "queues", "streams", 1), 2, "not a queue")
	apply(manifest, 0, `create schedule acme/prod/reports/nightly
  cron: none -> "0 3 * * *"
create schedule acme/prod/reports/sweep
  every: none -> "1h"
  ttl: none -> "5m"
applied`)
	apply(manifest, 0, "no changes")
	apply(strings.Replace(manifest, "0 3 * * *", "'*/60 3 * * *'", 1), 0, "no changes")
	apply(strings.Replace(manifest, "0 3 * * *", "'? 12 * * *'", 1), 2, "day field")
	exported := h.ok("export", "--tenant", "acme")
	apply(strings.Replace(manifest, "ttl: 5m", "ttl: 0s", 1), 0, "update schedule acme/prod/reports/sweep\n  ttl: \"5m\" -> none\n")
	apply(exported, 0, "ttl: none -> \"5m\"")
	apply(manifest, 0, "no changes")
}

func TestManifestWithSchedulesChangesNothingWithoutTheirGrants(t *testing.T) {
	t.Parallel()
	h := newHome(t)
	h.serve()
	h.ok("tenant", "create", "acme")
	h.ok("key", "create", "boss", "--tenant", "acme", "--grant", "admin", "--context-out", h.path("boss.yaml"))
	const manifest = `{tenants: {name: acme, namespaces: {name: prod, queues: {name: reports, schedules: {name: tick, every: 1h}}}}}`
	if r := h.run(manifest, "apply", "-f", "-", "--context", h.path("boss.yaml")); r.code == 0 || !strings.Contains(r.err, "does not grant") {
		t.Errorf("apply: %+v", r)
	}
	if exported := h.ok("export", "--tenant", "acme"); strings.Contains(exported, "reports") {
		t.Errorf("the queue was created:\n%s", exported)
	}
}

func TestPublisherNeitherSeesNorErasesAScheduleValue(t *testing.T) {
	t.Parallel()
	h := newHome(t)
	h.serve()
	h.ok("queue", "create", "jobs")
	h.ok("schedule", "create", "jobs", "s", "secret", "--every", "1h")
	h.ok("key", "create", "app", "--grant", "publish:jobs", "--context-out", h.path("app.yaml"))
	if out := h.ok("schedule", "info", "jobs", "s", "--context", h.path("app.yaml")); strings.Contains(out, "secret") || !strings.Contains(out, "withheld") {
		t.Errorf("info prints %q", out)
	}
	if r := h.run("", "schedule", "update", "jobs", "s", "--every", "2h", "--context", h.path("app.yaml")); r.code == 0 || !strings.Contains(r.err, "may not read") {
		t.Errorf("update: %+v", r)
	}
}

func TestJobCommands(t *testing.T) {
	t.Parallel()
	h := newHome(t)
	h.serve()
	h.ok("queue", "create", "jobs")
	h.ok("stream", "create", "orders")
	r := h.run("", "schedule", "create", "jobs", "s", "x", "--cron", "0 0 1-7 * mon")
	if strings.Count(r.out, "\n  then ") != 4 || !strings.Contains(r.err, "Celery") {
		t.Errorf("create shows neither the ticks nor the rule for two day fields: %+v", r)
	}
	tomorrow := time.Now().Add(24 * time.Hour).Format(time.RFC3339)
	for _, step := range []struct {
		line string
		code int
		want string
	}{
		{"schedule pause jobs s", 0, "paused"},
		{"schedule list -o raw", 0, "jobs s\n"},
		{"push jobs x --at " + tomorrow, 0, "due in"},
		{"push jobs x --delay 1s --at " + tomorrow, 2, "--delay"},
		{"push jobs x --ttl 1h --at " + tomorrow, 2, "--ttl"},
		{"queue purge jobs", 2, "--yes"},
		{"queue purge orders --yes", 5, "is a stream"},
		{"queue purge jobs --yes", 0, "deleted: 1"},
	} {
		if r := h.run("", strings.Fields(step.line)...); r.code != step.code || !strings.Contains(r.out+r.err, step.want) {
			t.Errorf("%s: %+v", step.line, r)
		}
	}
}

func TestServeRefusesADirectoryWithoutTimeZones(t *testing.T) {
	t.Parallel()
	r := newHome(t).run("", "serve", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--set", "time_zones="+t.TempDir())
	if r.code == 0 || !strings.Contains(r.err, "correct time_zones") {
		t.Errorf("got %+v", r)
	}
}

func TestConcurrentScheduleUpdatesLoseNothing(t *testing.T) {
	t.Parallel()
	h := servedHome(t)
	h.ok("queue", "create", "q")
	h.ok("schedule", "create", "q", "s", "v", "--cron", "@yearly")
	for i, zone := range []string{"Europe/Berlin", "Asia/Kolkata", "America/Lima", "Africa/Lagos"} {
		round := i + 1
		changes := []string{
			fmt.Sprint("value", round), fmt.Sprintf("--cron=%d 0 1 1 *", round), "--zone=" + zone,
			fmt.Sprintf("--ttl=%dh", round), fmt.Sprint("--priority=", round), fmt.Sprint("--header=round=", round),
		}
		var updates sync.WaitGroup
		for _, change := range changes {
			updates.Go(func() {
				if got := h.run("", "schedule", "update", "q", "s", change); got.code != 0 {
					t.Errorf("update %s: %+v", change, got)
				}
			})
		}
		updates.Wait()
		h.ok(append([]string{"schedule", "create", "q", "s"}, changes...)...) // it fails if a setting differs
	}
}
