// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/wire/control"
)

// This file covers what releases from 0.11.0 store about unmatched messages and temporary groups, and
// those from 0.13.0 about throttles.

const (
	droppingQueue = "dropping"
	refusingQueue = "refusing"

	selectingGroup = "selecting" // in both queues; selects the keys that begin with "in/"
	temporaryGroup = "temporary" // in refusingQueue
)

// heldRules is the state of two queues that do not keep their unmatched messages.
type heldRules struct {
	Waiting     []string      `json:"waiting"` // the selected messages of droppingQueue, as from [delivery]
	Dropped     uint64        `json:"dropped"`
	DeleteAfter time.Duration `json:"delete_after"` // the setting of temporaryGroup

	Throttle string `json:"throttle,omitempty"` // the throttle of temporaryGroup, in fixtures from 0.13.0 on
}

// fillRules leaves a dropped message in a checkpoint and another in a later entry, a queue that refuses
// unmatched messages, and a temporary group with a throttle.
func fillRules(t *testing.T, s site) *heldRules {
	t.Helper()
	ctx, conn, filter := within(t), s.connect(t), client.MatchKeys("in/#")
	defer conn.Close()
	create := func(name, rule string) *client.Queue {
		_, err := s.admin(t).EnsureQueue(ctx, admin.QueueSpec{Name: name, Unmatched: &rule, SegmentBytes: new(int64(len(filler)))})
		must(t, err)
		q := conn.Queue(name)
		must(t, q.Group(selectingGroup).Ensure(ctx, client.GroupConfig{Filter: filter}))
		return q
	}
	h := &heldRules{Waiting: firstDeliveries("in/0", "in/1", "in/2"), Dropped: 2, DeleteAfter: time.Hour}

	dropping := create(droppingQueue, control.UnmatchedDrop)
	pushKeys(t, dropping, "in/0", "out/0")
	large := client.Record{Key: []byte("in/1"), Value: []byte("in/1"), Headers: []client.Header{{Key: "filler", Value: []byte(filler)}}}
	_, err := dropping.Push(ctx, large)
	must(t, err)
	pushKeys(t, dropping, "out/1", "in/2")

	temporary := create(refusingQueue, control.UnmatchedRefuse).Group(temporaryGroup)
	must(t, temporary.Ensure(ctx, client.GroupConfig{Filter: filter, DeleteAfter: h.DeleteAfter}))
	throttle := &client.Throttle{MaxRunning: 4, Rate: client.Rate{Count: 100, Per: time.Minute}, Burst: 2, KeyMaxRunning: 1}
	must(t, temporary.Update(ctx, client.GroupConfig{Throttle: throttle}))
	h.Throttle = throttle.String()
	must(t, temporary.Pause(ctx)) // so that it outlasts the fixture
	return h
}

// rulesHold checks that the rules still apply, and that no group gets a dropped message.
func rulesHold(t *testing.T, s site, want *heldRules) {
	t.Helper()
	if want == nil {
		return
	}
	ctx, conn := within(t), s.connect(t)
	dropping, refusing := conn.Queue(droppingQueue), conn.Queue(refusingQueue)
	pushKeys(t, dropping, "out/9")
	if dropped, err := dropping.Dropped(ctx); err != nil || dropped != want.Dropped+1 {
		t.Errorf("the queue has dropped %d messages, want %d: %v", dropped, want.Dropped+1, err)
	}
	must(t, dropping.Group("later").Ensure(ctx, client.GroupConfig{}))
	for _, group := range []string{"later", selectingGroup} {
		if got := drain(t, dropping, group); !slices.Equal(got, want.Waiting) {
			t.Errorf("group %s delivers %q, want %q", group, got, want.Waiting)
		}
	}

	if _, err := refusing.Push(ctx, client.Record{Key: []byte("out/9"), Value: []byte("x")}); !client.IsUnmatched(err) {
		t.Errorf("the push of an unmatched message: %v, want a refusal", err)
	}
	info, err := refusing.Group(temporaryGroup).Info(ctx)
	must(t, err)
	if info.Config.DeleteAfter != want.DeleteAfter {
		t.Errorf("the temporary group is deleted after %v, want %v", info.Config.DeleteAfter, want.DeleteAfter)
	}
	if got := info.Config.Throttle.String(); got != cmp.Or(want.Throttle, "none") {
		t.Errorf("its throttle is %s, want %q", got, want.Throttle)
	}
}
