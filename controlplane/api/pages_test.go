// SPDX-License-Identifier: Apache-2.0

package api

import (
	"slices"
	"testing"
	"time"

	"margay.dev/wire/control"
)

// expectEachOnce reads pages of one result, and removes each result after its page.
func expectEachOnce[T any](t *testing.T, all []T, key func(T) string) {
	t.Helper()
	for in := (PageInput{Limit: 1}); len(all) > 0; all = all[1:] {
		page, err := pageOf(all, in, key)
		if err != nil || len(page.Items) != 1 || key(page.Items[0]) != key(all[0]) {
			t.Fatalf("the page at %q has %v, want %v: %v", in.Cursor, page.Items, all[0], err)
		}
		in.Cursor = page.Next
	}
}

func TestCursorsOfConsumersFollowTheirOrderByName(t *testing.T) {
	var all []control.ConsumerLag
	for _, log := range []string{"a/b/c", "a/b/c-d", "a-b/c/d"} {
		for _, name := range []string{"g", "g\x00", "g\x00a", "g\x01", "g/h", "é"} {
			for _, kind := range []string{control.ConsumerGroup, control.ConsumerKafka} {
				all = append(all, control.ConsumerLag{Log: log, Name: name, Kind: kind})
			}
		}
	}
	slices.SortFunc(all, func(a, b control.ConsumerLag) int { return consumerOrder("name")(&a, &b) })
	expectEachOnce(t, all, consumerKey("name"))
}

func TestCursorsOfKafkaTransactionsFollowTheirStart(t *testing.T) {
	first := time.Date(2026, time.March, 1, 12, 0, 0, 0, time.FixedZone("east", 3600))
	expectEachOnce(t, []control.KafkaTransaction{
		{Started: first, Tenant: "b", ID: "y"},
		{Started: first, Tenant: "b", ID: "z"},
		{Started: first.Add(time.Millisecond).UTC(), Tenant: "a", ID: "a"},
	}, transactionKey)
}

func TestCursorWithAKeyIsRefusedIfItIsMalformedOrTheOrderHasNone(t *testing.T) {
	if _, err := pageOf([]string{"a"}, PageInput{Cursor: cursorAfter("a"), Limit: 1}, nil); err == nil {
		t.Error("an order without keys has accepted one")
	}
	if _, err := pageOf(nil, PageInput{Cursor: afterPrefix + "!", Limit: 1}, transactionKey); err == nil {
		t.Error("a malformed cursor was accepted")
	}
}
