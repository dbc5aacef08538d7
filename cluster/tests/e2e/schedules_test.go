// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// awaitTicks waits until a schedule has pushed n more ticks.
func awaitTicks(t *testing.T, s *client.Schedule, n uint64) {
	t.Helper()
	before, err := s.Info(within(t))
	succeeds(t)(before, err)
	await.True(t, "more ticks", func() bool {
		now, _ := s.Info(within(t))
		return now.Ticks >= before.Ticks+n
	})
}

func TestSchedulesSurviveKilledLeadersWithoutControlPlane(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, cluster.Config{})
	c.Create(control.PresetQueue, control.LogSpec{Name: "jobs", Replicas: new(3), SegmentBytes: new(int64(4 << 10))})
	c.Await("jobs", local.Online)
	conn := c.Connect()
	cfg := workload.Config{Log: "jobs", Pause: 50 * time.Millisecond, Connect: func(...client.Option) *client.Client { return conn }}
	w, err := workload.StartSchedules(within(t), cfg, time.Second)
	closeWithTest(t, w, err)
	s, leader := conn.Queue("jobs").Schedule("interval"), c.Leader("jobs", 0)
	awaitTicks(t, s, 2)

	c.Kill(c.ControlPlanes()...)
	c.Kill(leader)
	awaitTicks(t, s, 2)
	c.Start(leader)
	c.Kill(c.Brokers()...)
	c.Start(c.Brokers()...)
	awaitTicks(t, s, 2)
	for _, violation := range w.Check(within(t)) {
		t.Error(violation)
	}
}

func TestScheduleCommandsAndBackup(t *testing.T) {
	t.Parallel()
	p := process.Start(t, process.Config{})
	expect := func(exit int, want string, args ...string) string {
		t.Helper()
		out := operator.Run(t, p.Context(), exit, append([]string{"schedule"}, args...)...)
		if !strings.Contains(out, want) {
			t.Errorf("schedule %q: got %q, want %q", args, out, want)
		}
		return out
	}
	nightly := []string{"create", "jobs", "nightly", "report", "--cron", "0 3 * * *", "--zone", "Asia/Tokyo", "--header", "a=b"}
	expect(5, "margay queue create jobs", nightly...)
	operator.Run(t, p.Context(), 0, "queue", "create", "jobs", "--shards", "2")
	expect(0, "03:00:00 JST", nightly...)
	expect(0, "is ready", nightly...)
	expect(4, "margay schedule update", append(nightly, "--priority", "1")...)
	expect(4, "never comes", "create", "jobs", "bad", "x", "--cron", "0 0 30 2 *")
	expect(2, "--cron or --every", "create", "jobs", "bad", "x")
	expect(2, "nothing to change", "update", "jobs", "nightly")
	expect(0, "04:30:00 JST", "update", "jobs", "nightly", "--cron", "30 4 * * *")
	expect(0, "is paused", "pause", "jobs", "nightly")
	expect(0, "jobs message", "run", "jobs", "nightly")
	expect(0, "every 100ms", "create", "jobs", "often", "x", "--every", "100ms")
	expect(0, "paused", "list", "jobs")
	awaitTicks(t, p.Connect().Queue("jobs").Schedule("often"), 1)

	backup, data := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "data")
	operator.Run(t, p.Context(), 0, "backup", backup)
	operator.Run(t, p.Context(), 0, "restore", backup, "--data", data)
	p.Kill()
	p = process.Start(t, process.Config{Data: data})
	awaitTicks(t, p.Connect().Queue("jobs").Schedule("often"), 1)
	var got struct {
		Value, Zone string
		Paused      bool
		Headers     []any
	}
	succeeds(t)(nil, json.Unmarshal([]byte(expect(0, "", "info", "jobs", "nightly", "-o", "json")), &got))
	if got.Value != "report" || got.Zone != "Asia/Tokyo" || !got.Paused || len(got.Headers) != 1 {
		t.Errorf("after the update and the restore: %+v", got)
	}
	expect(0, "next at", "resume", "jobs", "nightly")
	expect(0, "was deleted", "delete", "jobs", "nightly")
	expect(5, "margay schedule list", "info", "jobs", "nightly")
}

func TestListOfAllSchedulesNamesAnUnreachableQueue(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, cluster.Config{})
	conn := c.Connect()
	for queue, replicas := range map[string]int{"alone": 1, "copied": 3} {
		c.Create(control.PresetQueue, control.LogSpec{Name: queue, Replicas: &replicas})
		c.Await(queue, local.Online)
		succeeds(t)(conn.Queue(queue).Schedule("of-"+queue).Create(within(t), client.ScheduleConfig{Every: time.Hour}))
	}
	c.Kill(c.Leader("alone", 0))
	await.True(t, "a list with one queue that names the other", func() bool {
		out := operator.Run(t, c.Context(), 3, "schedule", "list")
		return strings.Contains(out, "of-copied") && strings.Contains(out, "lacks the schedules of alone")
	})
}
