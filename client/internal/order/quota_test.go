// SPDX-License-Identifier: Apache-2.0

package order

import (
	"slices"
	"testing"
	"time"

	"margay.dev/wire/code"
)

func TestQuotaRefusalNarrowsTheWindow(t *testing.T) {
	now := time.Unix(1, 0)
	l := New[int](Config{Window: 4, Wait: func(int) time.Duration { return 0 }})
	l.Up()
	for range 8 {
		l.Push(&Item[int]{Deadline: now.Add(time.Hour)})
	}
	var windows []int
	for round := range 6 {
		var tickets []uint64
		for it, ok := l.Take(now); ok; it, ok = l.Take(now) {
			tickets = append(tickets, it.Ticket)
		}
		windows = append(windows, len(tickets))
		for _, ticket := range tickets {
			if round == 0 {
				l.Failed(ticket, code.New(code.Overloaded, "quota").With(code.DetailLimit, 1), now)
			} else {
				l.Stored(ticket, false)
			}
		}
	}
	if want := []int{4, 1, 1, 1, 1, 4}; !slices.Equal(windows, want) {
		t.Errorf("sent %v batches at a time, want %v", windows, want)
	}
}
