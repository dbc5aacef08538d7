// SPDX-License-Identifier: Apache-2.0

package txnapi

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/semaphore"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/memory"
)

func TestListOfTransactionsIsBoundedAndCharged(t *testing.T) {
	for name, c := range map[string]struct {
		ids    int
		budget int64
		want   int16
	}{
		"short, without budget": {100, 0, errcode.None},
		"long":                  {100_000, 64 << 20, errcode.None},
		"long, without budget":  {100_000, 1 << 20, errcode.CoordinatorLoadInProgress},
		"too long":              {800_000, 256 << 20, errcode.PolicyViolation},
	} {
		shared := semaphore.NewWeighted(c.budget)
		list := transactionList{budget: memory.NewBudget(shared)}
		list.budget.Serve(&memory.Charge{})
		for range c.ids {
			list.add(kmsg.ListTransactionsResponseTransactionState{TransactionalID: "billing"})
		}
		if got, _ := list.refusal.Fields(); got != c.want || (len(list.states) == c.ids) != (got == errcode.None) {
			t.Errorf("%s: got %d ids and code %d, want code %d", name, len(list.states), got, c.want)
		}
		list.budget.ReleaseCurrent()
		if !shared.TryAcquire(c.budget) {
			t.Errorf("%s: memory is still charged", name)
		}
	}
}
