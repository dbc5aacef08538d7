// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/wire/await"
)

// This file covers what releases from 0.10.0 store about groups with a filter.

const routedQueue = "routed"

// heldFilters is the state of a queue whose groups all have a filter.
type heldFilters struct {
	Groups    map[string]heldGroup `json:"groups"`
	Unmatched []string             `json:"unmatched"` // the messages that no group selects, as from [delivery]
}

type heldGroup struct {
	Filter  *client.KeyFilter `json:"filter"`
	Waiting []string          `json:"waiting"` // the unsettled messages, as from [delivery]
	Selects []string          `json:"selects"` // those of [laterKeys] that the filter matches
}

// laterKeys returns the keys of the messages that [filtersHold] pushes.
func laterKeys() []string {
	return []string{"orders/eu/9", "orders/us/9", "vip", "vip2", "urgent-9", "old/9", "new/9"}
}

// delivery describes a message whose value is its key.
func delivery(key string, attempt int) string { return fmt.Sprintf("%s, attempt %d", key, attempt) }

func firstDeliveries(keys ...string) (all []string) {
	for _, key := range keys {
		all = append(all, delivery(key, 1))
	}
	return all
}

func pushKeys(t *testing.T, q *client.Queue, keys ...string) {
	t.Helper()
	for _, key := range keys {
		_, err := q.Push(within(t), client.Record{Key: []byte(key), Value: []byte(key)})
		must(t, err)
	}
}

// consumeEach passes the next n messages of a group to settle.
func consumeEach(t *testing.T, q *client.Queue, group string, n int, settle func(*client.Message) error) {
	t.Helper()
	ctx := within(t)
	consumer, err := q.Consume(ctx, group, client.MustExist())
	must(t, err)
	defer consumer.Close()
	for m, err := range consumer.Messages(ctx) {
		if err != nil {
			t.Fatalf("group %s lacks %d messages: %v", group, n, err)
		}
		must(t, settle(m))
		if n--; n == 0 {
			return
		}
	}
}

// fillFilters leaves filters of every kind, and a group that still owes a message to its earlier filter.
// A checkpoint has the first two groups, and later entries have the third.
func fillFilters(t *testing.T, s site) *heldFilters {
	t.Helper()
	ctx := within(t)
	_, err := s.admin(t).EnsureQueue(ctx, admin.QueueSpec{Name: routedQueue, SegmentBytes: new(int64(len(filler)))})
	must(t, err)
	conn := s.connect(t)
	defer conn.Close()
	q := conn.Queue(routedQueue)
	pattern, changed := client.MatchKeys("orders/eu/#"), &client.KeyFilter{Prefixes: []string{"new/"}}
	parts := &client.KeyFilter{Keys: []string{"vip"}, Prefixes: []string{"urgent-"}, Patterns: []string{"orders/eu/2"}}

	must(t, q.Group("pattern").Ensure(ctx, client.GroupConfig{Filter: pattern}))
	must(t, q.Group("changed").Ensure(ctx, client.GroupConfig{Filter: client.MatchKeys("old/#")}))
	pushKeys(t, q, "orders/eu/0", "new/0", "old/1", "orders/us/1")
	consumeEach(t, q, "pattern", 1, func(m *client.Message) error { return m.Ack(ctx) })
	consumeEach(t, q, "changed", 1, func(m *client.Message) error { return m.Nack(ctx, time.Second) })
	must(t, q.Group("changed").Update(ctx, client.GroupConfig{Filter: changed}))
	keyless := client.Record{Value: []byte("keyless"), Headers: []client.Header{{Key: "filler", Value: []byte(filler)}}}
	_, err = q.Push(ctx, keyless)
	must(t, err)
	pushKeys(t, q, "orders/eu/1", "old/2", "new/2", "vip")
	must(t, q.Group("parts").Ensure(ctx, client.GroupConfig{Filter: parts}))
	pushKeys(t, q, "orders/eu/2", "vip2", "urgent-1")

	return &heldFilters{
		Groups: map[string]heldGroup{
			"pattern": {pattern, firstDeliveries("orders/eu/1", "orders/eu/2"), []string{"orders/eu/9"}},
			"changed": {changed, []string{delivery("old/1", 2), delivery("new/2", 1)}, []string{"new/9"}},
			"parts":   {parts, firstDeliveries("vip", "orders/eu/2", "urgent-1"), []string{"vip", "urgent-9"}},
		},
		Unmatched: firstDeliveries("new/0", "orders/us/1", "keyless", "old/2", "vip2"),
	}
}

// drain acks all messages of a group, and returns them in sorted order.
func drain(t *testing.T, q *client.Queue, group string) (all []string) {
	t.Helper()
	var info *client.GroupInfo
	await.True(t, "an exact count of group "+group, func() bool { // a new leader first compares the keys with the filter
		var err error
		info, err = q.Group(group).Info(within(t), client.Counted())
		must(t, err)
		return info.Exact
	})
	if n := int(info.Ready + info.Delayed + info.InFlight); n > 0 {
		consumeEach(t, q, group, n, func(m *client.Message) error {
			all = append(all, delivery(string(m.Value), m.Attempt))
			return m.Ack(within(t))
		})
	}
	slices.Sort(all)
	return all
}

// filtersHold checks that each group delivers exactly its stored and its new messages, and that the queue
// has kept the unmatched ones for a later group.
func filtersHold(t *testing.T, s site, want *heldFilters) {
	t.Helper()
	if want == nil {
		return
	}
	q, unselected := s.connect(t).Queue(routedQueue), laterKeys()
	pushKeys(t, q, laterKeys()...)
	for name, group := range want.Groups {
		info, err := q.Group(name).Info(within(t))
		if must(t, err); !reflect.DeepEqual(info.Config.Filter, group.Filter) {
			t.Errorf("group %s has the filter %v, want %v", name, info.Config.Filter, group.Filter)
		}
		messages := slices.Sorted(slices.Values(slices.Concat(group.Waiting, firstDeliveries(group.Selects...))))
		if got := drain(t, q, name); !slices.Equal(got, messages) {
			t.Errorf("group %s delivers %q, want %q", name, got, messages)
		}
		unselected = slices.DeleteFunc(unselected, func(key string) bool { return slices.Contains(group.Selects, key) })
	}

	// The groups have no backlog left, so a purge would count only the unmatched messages.
	unmatched := slices.Concat(want.Unmatched, firstDeliveries(unselected...))
	var counted uint64
	var err error
	wait := await.Poll{Every: 20 * time.Millisecond, Explain: func() string { return fmt.Sprint(counted, err) }}
	wait.True(t, fmt.Sprintf("a count of %d unmatched messages", len(unmatched)), func() bool {
		var plan *client.PurgePlan
		if plan, err = q.PreparePurge(t.Context()); err == nil {
			counted = plan.Messages
		}
		return err == nil && counted == uint64(len(unmatched))
	})
	// This group also gets the settled messages that compaction has yet to remove.
	must(t, q.Group("later").Ensure(within(t), client.GroupConfig{}))
	got := drain(t, q, "later")
	for _, message := range unmatched {
		if !slices.Contains(got, message) {
			t.Errorf("a later group lacks the unmatched message %q: it delivers %q", message, got)
		}
	}
}
