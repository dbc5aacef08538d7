// SPDX-License-Identifier: Apache-2.0

package tenants

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestScheduleCountsAgainstQuotas(t *testing.T) {
	scenario.Run(t, testScheduleCountsAgainstQuotas)
}

func testScheduleCountsAgainstQuotas(t *testing.T) {
	s, ctx := startSite(t), await.Within(t)
	q, often := s.logs(1).Queue("jobs"), client.ScheduleConfig{Every: 100 * time.Millisecond}
	info := func() client.ScheduleInfo {
		x, err := q.Schedule("often").Info(ctx)
		s.must(err)
		return x
	}
	s.must(errOf(q.Schedule("often").Create(ctx, often)))
	s.setQuota("acme/prod/jobs", control.Quota{StoredBytes: 1})
	await.True(t, "the quota to stop the ticks", func() bool { return strings.Contains(info().Problem, "stored_bytes quota") })
	s.refusedBy("stored_bytes", func(ctx context.Context) error { return errOf(q.Schedule("other").Create(ctx, often)) })
	await.True(t, "a refusal with a known outcome", func() bool { // the deadline may also end an attempt in flight
		ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		defer cancel()
		_, err := q.Schedule("often").Run(ctx)
		return err != nil && client.AsError(err).Class == client.Refused
	})
	s.must(errOf(q.Schedule("often").Create(ctx, often))) // an application can still start

	stopped := info().Ticks
	s.setQuota("acme/prod/jobs", control.Quota{})
	await.True(t, "the ticks to resume", func() bool { return info().Ticks > stopped })
}

func TestChangingAScheduleNeedsManageAndPublish(t *testing.T) {
	scenario.Run(t, testChangingAScheduleNeedsManageAndPublish)
}

func testChangingAScheduleNeedsManageAndPublish(t *testing.T) {
	s, ctx := startSite(t), await.Within(t)
	hourly, often := client.ScheduleConfig{Every: time.Hour}, client.ScheduleConfig{Every: time.Minute}
	s.must(errOf(s.logs(1).Queue("jobs").Schedule("nightly").Create(ctx, hourly)))
	queueAs := func(name, actions string) *client.Queue {
		return s.connect(s.key(name, actions+":prod/jobs")).Queue("jobs")
	}
	changes := func(q *client.Queue) []error {
		nightly := q.Schedule("nightly")
		return []error{
			errOf(q.Schedule("created").Create(ctx, often)), errOf(q.Schedule("set").Set(ctx, often)),
			errOf(nightly.Set(ctx, often)), errOf(nightly.Update(ctx, often)),
			errOf(nightly.Pause(ctx)), errOf(nightly.Resume(ctx)), nightly.Delete(ctx),
		}
	}
	publisher := queueAs("publisher", "publish")
	for i, err := range slices.Concat(changes(publisher), changes(queueAs("manager", "manage"))) {
		if !errors.Is(err, code.PermissionDenied) {
			t.Errorf("change %d with one of the grants: %v", i, err)
		}
	}
	nightly := publisher.Schedule("nightly")
	s.must(errOf(nightly.Create(ctx, hourly)))
	s.must(errOf(nightly.Set(ctx, hourly)))
	s.must(errOf(nightly.Run(ctx)))
	s.must(errors.Join(changes(queueAs("both", "publish,manage"))...))
}

func TestPublisherOfSomeKeysHasOnlyTheirSchedules(t *testing.T) {
	scenario.Run(t, testPublisherOfSomeKeysHasOnlyTheirSchedules)
}

func testPublisherOfSomeKeysHasOnlyTheirSchedules(t *testing.T) {
	s, ctx := startSite(t), await.Within(t)
	hourly := client.ScheduleConfig{Every: time.Hour}
	all := s.logs(2).Queue("jobs")
	s.must(errOf(all.Schedule("theirs").Create(ctx, hourly)))
	s.must(errOf(all.Schedule("mine").Create(ctx, hourly)))
	grants := s.grants("publish:prod/jobs")
	grants[0].Keys = []string{"mine"}
	q := s.connect(s.keyOf(control.APIKeySpec{Name: "limited", Grants: grants})).Queue("jobs")
	s.must(errOf(q.Schedule("mine").Create(ctx, hourly)))
	for _, err := range []error{errOf(q.Schedule("theirs").Info(ctx)), errOf(q.Schedule("theirs").Run(ctx)), q.Schedule("theirs").Delete(ctx)} {
		if !errors.Is(err, code.PermissionDenied) {
			t.Errorf("another key's schedule: %v", err)
		}
	}
	var names []string
	for x, err := range q.Schedules(ctx, "") {
		s.must(err)
		names = append(names, x.Name)
	}
	if !slices.Equal(names, []string{"mine"}) {
		t.Errorf("it lists %q", names)
	}
}

func TestPublisherCannotReadAScheduleValue(t *testing.T) {
	scenario.Run(t, testPublisherCannotReadAScheduleValue)
}

func testPublisherCannotReadAScheduleValue(t *testing.T) {
	s, ctx := startSite(t), await.Within(t)
	secret := client.ScheduleConfig{Every: time.Hour, Value: []byte("secret"), Headers: []client.Header{{Key: "h", Value: []byte("secret")}}}
	s.must(errOf(s.logs(1).Queue("jobs").Schedule("s").Create(ctx, secret)))
	for _, also := range []string{"publish", "subscribe", "consume", "manage"} {
		q := s.connect(s.keyOf(control.APIKeySpec{Name: also, Grants: s.grants("publish:prod/jobs", also+":prod/jobs")})).Queue("jobs")
		check := func(call string, x client.ScheduleInfo, err error) {
			s.must(err)
			shown, hidden := string(x.Config.Value) == "secret" && len(x.Config.Headers) == 1, len(x.Config.Value)+len(x.Config.Headers) == 0
			if want := also == "publish" || also == "manage"; x.Withheld != want || hidden != want || shown == want || x.Config.Every != time.Hour {
				t.Errorf("%s with the grant to %s: %+v", call, also, x)
			}
		}
		x, err := q.Schedule("s").Info(ctx)
		check("info", x, err)
		for x, err := range q.Schedules(ctx, "") {
			check("list", x, err)
		}
		if also == "manage" {
			r, err := q.Schedule("s").Pause(ctx)
			check("pause", r.ScheduleInfo, err)
		}
		_, err = q.Schedule("s").Create(ctx, client.ScheduleConfig{Every: time.Hour})
		if !errors.Is(err, code.Conflict) || strings.Contains(err.Error(), "secret") {
			t.Errorf("a create with other settings: %v", err)
		}
		r, err := q.Schedule("s").Create(ctx, client.ScheduleConfig{Every: time.Hour, Value: secret.Value})
		check("create without the headers", r.ScheduleInfo, err)
		s.must(errOf(q.Schedule("s").Create(ctx, secret)))
	}
}

func TestListOfAllSchedulesStaysWithinTheGrants(t *testing.T) {
	scenario.Run(t, testListOfAllSchedulesStaysWithinTheGrants)
}

func testListOfAllSchedulesStaysWithinTheGrants(t *testing.T) {
	s, ctx := startSite(t), await.Within(t)
	c := s.logs(2)
	for i := range 34 { // more than one request covers
		s.must(errOf(s.admin.SetQueue(ctx, admin.QueueSpec{Name: fmt.Sprintf("q%02d", i)})))
	}
	all := []string{"jobs/mine", "jobs/theirs", "q30/s", "q31/s", "q33/s"}
	for _, full := range all {
		queue, name, _ := strings.Cut(full, "/")
		s.must(errOf(c.Queue(queue).Schedule(name).Create(ctx, client.ScheduleConfig{Every: time.Hour})))
	}
	grants := s.grants("publish:prod/jobs", "consume:prod/q31", "read:prod/*")
	grants[0].Keys = []string{"mine"}
	limited := s.rest(s.keyOf(control.APIKeySpec{Name: "limited", Grants: grants}))
	for a, want := range map[*admin.Client][]string{s.admin: all, limited: {"jobs/mine", "q31/s"}} {
		var got []string
		for x, err := range a.Schedules(ctx) {
			s.must(err)
			got = append(got, x.Queue+"/"+x.Name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
