// SPDX-License-Identifier: Apache-2.0

package guide

import (
	"errors"
	"testing"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/client/clienttest"
	"margay.dev/cluster/margaytest"
)

func TestEmailWithoutAddress(t *testing.T) {
	m := clienttest.NewMessage(client.Record{Value: []byte(`{"to": ""}`)})
	if got := clienttest.Handle(t.Context(), client.JSON(send), m); got.Action != clienttest.Rejected {
		t.Errorf("the job is %s: %v", got.Action, got.Err)
	}
}

func TestWorkerRunsUntilItsGroupIsDeleted(t *testing.T) {
	node := margaytest.Start(t)
	t.Setenv("MARGAY_CONTEXT", node.ContextFile())
	_, err := node.Admin().EnsureQueue(t.Context(), admin.QueueSpec{Name: "emails"})
	must(t, err)
	c := node.Connect()
	must(t, pushEmail(t.Context(), c))
	ended := make(chan error, 1)
	go func() { ended <- runWorker() }()
	if group := node.AwaitIdle("emails", "mailers"); group.Totals.Acked != 1 {
		t.Errorf("%d jobs are acked, want 1", group.Totals.Acked)
	}
	must(t, c.Queue("emails").Group("mailers").Delete(t.Context()))
	if err := <-ended; !errors.Is(err, client.ErrDeleted) && !errors.Is(err, client.ErrNotFound) {
		t.Errorf("the worker ended with %v", err)
	}
}
