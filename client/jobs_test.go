// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"slices"
	"testing"

	"margay.dev/client"
	"margay.dev/wire"
)

// The fake broker lacks the feature that orders jobs by their running time, as release 0.12 does.
func TestJobsInFlightAreListedByOffsetAtAnOldBroker(t *testing.T) {
	b, l, q := queuedWithout(t, wire.FeatureLongestFirst, 2)
	b.Group(l, "workers")
	b.Feed(l, 0, "a", "b")
	b.Feed(l, 1, "c")
	messages(t, consume(t, q), 3)
	var got []string
	query := client.JobQuery{State: client.InFlight, Limit: 2}
	for more := true; more; more = query.Cursor != "" {
		page, err := q.Group("workers").Jobs(within(t), query)
		if err != nil || page.LongestFirst {
			t.Fatalf("got %+v, %v; want a page in the order of offsets", page, err)
		}
		for _, job := range page.Jobs {
			got = append(got, string(job.Value))
		}
		query.Cursor = page.Next
	}
	if !slices.Equal(got, []string{"a", "b", "c"}) {
		t.Errorf("listed %q", got)
	}
	// This listing began before the shard moved to the old broker.
	_, err := q.Group("workers").Jobs(within(t), client.JobQuery{State: client.InFlight, Cursor: "1700000000000000.0.0"})
	wantError(t, err, client.ErrUnsupported, client.Fatal)
}

func TestJobQueryIsChecked(t *testing.T) {
	_, _, q := queued(t, 1)
	for _, bad := range []client.JobQuery{
		{},
		{State: client.Ready | client.Dead},
		{State: client.Stored},
		{State: client.Dead, Limit: -1},
		{State: client.Dead, Limit: 1001},
		{State: client.Dead, Cursor: "0/1"},
		{State: client.Dead, Cursor: "5.0.1"},
		{State: client.InFlight, Cursor: "-1.0.1"},
		{State: client.Dead, Keys: client.Key("")},
	} {
		_, err := q.Group("workers").Jobs(within(t), bad)
		wantError(t, err, client.ErrBadRequest, client.Fatal)
	}
}
